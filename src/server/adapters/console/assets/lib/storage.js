// The browser's storage. Where it is blocked, the console works and remembers nothing.

function guarded(name) {
  const attempt = (action) => {
    try {
      return action(window[name]);
    } catch {
      return null;
    }
  };
  return {
    get: (key) => attempt((storage) => storage.getItem(key)),
    set: (key, value) => attempt((storage) => storage.setItem(key, value)),
    remove: (key) => attempt((storage) => storage.removeItem(key)),
  };
}

export const local = guarded("localStorage");
export const perTab = guarded("sessionStorage");
