// The private certificate authority that a client trusts.

import { readFileSync, statSync } from "node:fs";
import { resolve } from "node:path";

/** The option `ca`. A file is followed, and its former contents count while it is missing or incomplete. */
export class Authority {
  /** Equal for those that trust the same. */
  readonly key: string;
  readonly #path?: string;
  #pem: string;
  /** What the file looked like before it was last read. */
  #version?: string;

  constructor(ca: string | Uint8Array) {
    const isPath = typeof ca === "string" && !ca.includes("-----BEGIN");
    this.#pem = isPath ? readFileSync(ca, "utf8") : Buffer.from(ca).toString();
    this.#path = isPath ? resolve(ca) : undefined;
    this.key = `${this.#path} ${this.#pem}`;
  }

  /** The certificates for a new connection. */
  pem(): string {
    if (this.#path === undefined) return this.#pem;
    try {
      const file = statSync(this.#path);
      const version = `${file.ino} ${file.size} ${file.mtimeMs} ${file.ctimeMs}`;
      // A pipe has given all that it has at the start.
      if (version === this.#version || !file.isFile()) return this.#pem;
      const text = readFileSync(this.#path, "utf8");
      if (isComplete(text)) this.#pem = text;
      this.#version = version;
    } catch {
      // The file is being replaced.
    }
    return this.#pem;
  }
}

function isComplete(pem: string): boolean {
  const sections = pem.split("-----BEGIN ").slice(1);
  return sections.length > 0 && sections.every((section) => /-----END [A-Z0-9 ]+-----/.test(section));
}
