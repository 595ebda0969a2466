// The addresses of nodes, with their credentials and their idle connections.

import type { RequestOptions } from "node:http";
import { unescape } from "node:querystring";
import { urlToHttpOptions } from "node:url";
import { distinctText } from "./arguments.js";
import { Authority } from "./authority.js";
import { Pool } from "./pool.js";

/** The hosts of this machine, as `URL` writes them. */
const LOOPBACK = /^(127(\.\d+){3}|\[::1\]|localhost)$/;

/** By origin and CA. All clients share them, so a client that is dropped leaves nothing behind. */
const sharedPools = new Map<string, Pool>();

/** Where one node is, and how to be admitted there. */
export class Address {
  /** The URL without credentials, for messages. */
  readonly name: string;
  readonly target: RequestOptions;
  /** What a gateway needs before each path. */
  readonly prefix: string;
  readonly headers: Record<string, string> = {};
  readonly pool: Pool;
  readonly ca?: Authority;

  constructor(url: URL, token: string, ca: Authority | undefined) {
    const { protocol, hostname, port } = urlToHttpOptions(new URL(url.origin));
    this.target = { protocol, hostname, port };
    this.prefix = url.pathname.replace(/(\/v1)?\/*$/, "");
    this.name = url.origin + this.prefix;
    this.ca = ca;
    if (token) {
      this.headers.authorization = `Bearer ${token}`;
    } else if (url.username || url.password) {
      this.headers.authorization = `Basic ${Buffer.from(unescape(`${url.username}:${url.password}`)).toString("base64")}`;
    }
    const key = `${url.origin} ${ca?.key}`;
    this.pool = sharedPools.get(key) ?? this.newPool();
    sharedPools.set(key, this.pool);
  }

  /** Connections that no other client shares. */
  newPool(): Pool {
    return new Pool(this.target, this.ca);
  }
}

/** Reads a client's arguments. No error quotes them, because a malformed one may still have a secret. */
export function addresses(
  urls: string | readonly string[],
  token = "",
  ca?: string | Uint8Array,
  hasTokenSource = false,
): Address[] {
  const listed = typeof urls === "string" ? urls.split(",") : (urls ?? []);
  const texts = [...new Set(listed.map((url) => String(url ?? "").trim()))].filter((url) => url);
  if (texts.length === 0) throw new TypeError("give the URL of at least one node, such as http://127.0.0.1:7403");
  if (/[^\t\x20-\x7e\x80-\xff]/.test(token.trim()))
    throw new TypeError("the token has a character that no token has, such as a line break");
  const authority = ca === undefined ? undefined : new Authority(ca);
  return texts.map((text, index) => {
    const full = text.includes("://") ? text : `${authority ? "https" : "http"}://${text}`;
    let url = /^https?:/i.test(full) && URL.canParse(full) ? new URL(full) : undefined;
    // Credentials cross a network in clear only after `http://`.
    const hasCredentials = hasTokenSource || token.trim() || url?.username || url?.password;
    if (url && full !== text && hasCredentials && !LOOPBACK.test(url.hostname)) url = new URL(`https://${text}`);
    // These are what remains of a password that was not percent-encoded.
    if (!url || url.search || url.hash || url.pathname.includes("@")) {
      throw new TypeError(`URL ${index + 1} is not the URL of a node's http port, as http://node1:7403 is`);
    }
    return new Address(url, token.trim(), authority);
  });
}

/** The path of a channel. */
export function channelPath(channel: string): string {
  return `/v1/channels/${encodeURIComponent(distinctText("the channel's name", channel))}`;
}

/** The path of a proxy. */
export function proxyPath(channel: string, proxy: string): string {
  return `${channelPath(channel)}/proxies/${encodeURIComponent(distinctText("the proxy's name", proxy))}`;
}

/** The path of a schedule. */
export function schedulePath(channel: string, name: string): string {
  if (name === "") throw new TypeError("the schedule's name must not be empty");
  return `${channelPath(channel)}/schedules/${encodeURIComponent(distinctText("the schedule's name", name))}`;
}
