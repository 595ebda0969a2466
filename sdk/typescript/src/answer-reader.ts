// Reads an answer of HTTP/1.1 from the bytes of a connection.

/** The limit on an answer, and on one message of a stream. */
export const ANSWER_BYTES_MAX = 256 << 20;
const HEAD_BYTES_MAX = 64 * 1024;
const VERSION = "HTTP/1.";
const STATUS = /^HTTP\/1\.[01] ([1-9]\d\d)\b/;
const CHUNK_SIZE = /^[\da-f]{1,16}[ \t]*(;|$)/i;
const FIELDS = /\r\n(content-length|transfer-encoding|connection|keep-alive|aqueduct-repeated):([^\r]*)/g;
export const TOO_LONG = { code: "TOO_LONG", message: "the answer is too long" };

function malformed(what: string): Error {
  return Object.assign(new Error(`the answer is not HTTP, because of its ${what}`), { code: "MALFORMED" });
}

/** Reads one answer. A gateway may send it in chunks, or end it by closing the connection. */
export class AnswerReader {
  status = 0;
  repeated = false;
  /** How long the connection may be idle afterwards. It is 0 if it takes no further request. */
  idleMs = Infinity;
  #next: "head" | "size" | "end of chunk" | "trailer" | "nothing" = "head";
  /** The bytes of the body that come before `#next`. */
  #due = 0;
  #bytes = 0;
  /** The beginning of a head or a line. */
  #rest?: Buffer;
  readonly #parts: Buffer[] = [];

  /** Whether the end of the connection is the end of the body. */
  get endsAtClose(): boolean {
    return this.#due === Infinity;
  }

  get text(): string {
    return (this.#parts.length === 1 ? this.#parts[0] : Buffer.concat(this.#parts)).toString();
  }

  /** Takes the next bytes, and returns whether the answer is complete. Throws an error with a `code` for a bad one. */
  read(received: Buffer): boolean {
    this.#bytes += received.length;
    if (this.#bytes > ANSWER_BYTES_MAX) throw Object.assign(new Error(), TOO_LONG);
    const bytes = this.#rest ? Buffer.concat([this.#rest, received]) : received;
    this.#rest = undefined;
    let at = 0;
    while (this.#due > 0 || this.#next !== "nothing") {
      if (at === bytes.length) return false;
      at = this.#due > 0 ? this.#readBody(bytes, at) : this.#readText(bytes, at);
    }
    // Further bytes must not be taken for the next answer.
    if (at < bytes.length) this.idleMs = 0;
    return true;
  }

  #readBody(bytes: Buffer, at: number): number {
    const part = bytes.subarray(at, at + this.#due);
    this.#parts.push(part);
    this.#due -= part.length;
    return at + part.length;
  }

  #readText(bytes: Buffer, at: number): number {
    const isHead = this.#next === "head";
    const ending = isHead ? "\r\n\r\n" : "\r\n";
    const end = bytes.indexOf(ending, at, "latin1");
    if (end < 0) {
      this.#rest = bytes.subarray(at);
      if (isHead && !VERSION.startsWith(this.#rest.toString("latin1", 0, VERSION.length)))
        throw malformed("first line");
      if (this.#rest.length > HEAD_BYTES_MAX) throw malformed(`long ${this.#next}`);
      return bytes.length;
    }
    const text = bytes.toString("latin1", at, end);
    if (isHead) this.#readHead(text);
    else this.#readLine(text);
    return end + ending.length;
  }

  #readHead(text: string): void {
    this.status = Number(STATUS.exec(text)?.[1]);
    if (!this.status) throw malformed("first line");
    if (this.status < 200) return;
    const head = text.toLowerCase();
    const fields = new Map<string, string>();
    for (let field = FIELDS.exec(head); field; field = FIELDS.exec(head)) {
      fields.set(field[1], fields.has(field[1]) ? `${fields.get(field[1])},${field[2]}` : field[2].trim());
    }
    this.repeated = fields.has("aqueduct-repeated");
    this.#next = "nothing";
    if (this.status !== 204 && this.status !== 304)
      this.#expectBody(fields.get("content-length"), fields.get("transfer-encoding"));
    const seconds = fields.get("keep-alive")?.match(/timeout=(\d+)/)?.[1];
    // With a second to spare, no request meets the server's close.
    if (seconds) this.idleMs = Math.max(Number(seconds) - 1, 0) * 1_000;
    if (this.endsAtClose || head.startsWith("http/1.0") || fields.get("connection")?.includes("close")) this.idleMs = 0;
  }

  #expectBody(length?: string, encoding?: string): void {
    if (length !== undefined && (encoding || !/^\d{1,15}$/.test(length))) throw malformed("length");
    if (encoding?.endsWith("chunked")) this.#next = "size";
    else this.#due = Number(length ?? Infinity);
  }

  #readLine(line: string): void {
    if (this.#next === "size") {
      if (!CHUNK_SIZE.test(line)) throw malformed("chunks");
      this.#due = parseInt(line, 16);
      this.#next = this.#due > 0 ? "end of chunk" : "trailer";
    } else if (this.#next === "end of chunk") {
      if (line !== "") throw malformed("chunks");
      this.#next = "size";
    } else if (line === "") {
      this.#next = "nothing";
    }
  }
}
