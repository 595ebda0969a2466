// Makes one function of a program's handlers and middleware.

import { typeName } from "./arguments.js";
import type { Job } from "./events.js";

/** Returning acknowledges the event. Throwing fails the attempt; see also `Retry`, `Snooze` and `GiveUp`. */
export type Handler<T = unknown> = (job: Job<T>) => unknown;

/** A handler for each type of event. */
// A method's parameter is compared in both directions, so each handler may declare its own type of data.
export type Handlers = Readonly<Record<string, { handle(job: Job): unknown }["handle"]>>;

/** Wraps every job. `next` runs the rest, and resolves with the handler's value. What this returns is the job's result. */
export type Middleware = (job: Job, next: (job?: Job) => Promise<unknown>) => unknown;

/** A mistake that ends the worker, and for which no job is to blame. */
export class GeneratorError extends TypeError {
  constructor() {
    super("a handler must not be or return a generator, because nothing would run its body");
  }
}

/** A promise that knows whether anybody has awaited it. */
class Watched extends Promise<unknown> {
  isAwaited = false;

  override then<A, B>(
    onValue?: ((value: unknown) => A | PromiseLike<A>) | null,
    onError?: ((error: unknown) => B | PromiseLike<B>) | null,
  ) {
    this.isAwaited = true;
    return super.then(onValue, onError);
  }
}

/** Also true for the generators that a compiler writes for older JavaScript. */
function isGenerator(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return false;
  return (Symbol.iterator in value || Symbol.asyncIterator in value) && "next" in value && "throw" in value;
}

function checkFunction(what: string, value: unknown): void {
  if (typeof value !== "function") throw new TypeError(`${what} must be a function, not of type ${typeName(value)}`);
  if (typeName(value).endsWith("GeneratorFunction")) throw new GeneratorError();
  if (/^class[\s{]/.test(Function.prototype.toString.call(value)))
    throw new TypeError(`${what} must be a function, not a class`);
}

function byType(handlers: Handlers, onUnknownType?: (job: Job) => void): Handler {
  // An event's type must not find what an object inherits, such as `toString`.
  const known = new Map(Object.entries(handlers));
  if (known.size === 0)
    throw new TypeError("the handler must be a function, or an object with a function for each type");
  known.forEach((handler, type) => checkFunction(`the handler of '${type}'`, handler));
  return (job) => {
    const handler = known.get(job.type);
    if (!handler) onUnknownType?.(job);
    if (!handler)
      throw new Error(`no handler for the type '${job.type}'; this worker has '${[...known.keys()].join("', '")}'`);
    return handler.call(handlers, job);
  };
}

function wrap(inner: Handler, middleware: Middleware): Handler {
  checkFunction("a middleware", middleware);
  return async (job) => {
    let rest: Watched | undefined;
    const value = await middleware(job, (passed = job) => {
      rest = new Watched((resolve) => resolve(inner(passed)));
      // An error must not end the process before it is awaited below.
      Promise.prototype.then.call(rest, undefined, () => {});
      return rest;
    });
    // In Express, `next()` needs no await. Here that would acknowledge a job that still runs, and lose its error.
    return rest && !rest.isAwaited ? await rest : value;
  };
}

/** Checks the handlers, and wraps them in the middleware, of which the first is the outermost. */
export function compose(
  handlers: Handler | Handlers,
  middleware: readonly Middleware[] = [],
  onUnknownType?: (job: Job) => void,
): Handler {
  const handler = ["Object", "Module"].includes(typeName(handlers))
    ? byType(handlers as Handlers, onUnknownType)
    : (handlers as Handler);
  checkFunction("the handler", handler);
  if (!Array.isArray(middleware))
    throw new TypeError(`middleware must be an array, not of type ${typeName(middleware)}`);
  return middleware.reduceRight<Handler>(wrap, async (job) => {
    const value = await handler(job);
    if (isGenerator(value)) throw new GeneratorError();
    return value;
  });
}
