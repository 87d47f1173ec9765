// A process can have several copies of this package: bundlers such as Next.js's put one in each bundle. The copies
// recognize each other's objects by registered symbols, which a minifier cannot rename either.

/** Gives a class a fixed name, and makes `instanceof` true for that class's instances from any copy of this package. */
export function identify(type: { prototype: object }, name: string): void {
  const mark = Symbol.for(`highwater.${name}`);
  Object.defineProperty(type.prototype, mark, { value: true });
  Object.defineProperty(type, "name", { value: name });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: object, value: unknown): boolean {
      // An application's own subclass inherits this method, but must not match every instance of our class. It gets the
      // ordinary `instanceof`.
      return this === type ? mark in Object(value) : Function.prototype[Symbol.hasInstance].call(this, value);
    },
  });
}

/** Returns the set of this name that all copies of the package in the process share. */
export function sharedSet(name: string): WeakSet<object> {
  return (globalThis as Record<symbol, WeakSet<object> | undefined>)[Symbol.for(`highwater.${name}`)] ??= new WeakSet();
}
