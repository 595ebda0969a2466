// Light or dark: as the system is set, until the user chooses.

import { local } from "./storage.js";

const KEY = "aqueduct.theme";
const systemIsDark = matchMedia("(prefers-color-scheme: dark)");

export function applyTheme(theme = local.get(KEY)) {
  document.documentElement.dataset.theme = theme ?? "system";
}

export function toggleTheme() {
  const system = systemIsDark.matches ? "dark" : "light";
  const chosen = document.documentElement.dataset.theme;
  const next = (chosen === "system" ? system : chosen) === "dark" ? "light" : "dark";
  // A return to the system's theme follows the system again.
  if (next === system) local.remove(KEY);
  else local.set(KEY, next);
  applyTheme(next === system ? "system" : next);
}
