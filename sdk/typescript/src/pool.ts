// The connections to one address.

import * as http from "node:http";
import * as https from "node:https";
import * as net from "node:net";
import * as tls from "node:tls";
import type { Authority } from "./authority.js";
import { HostName } from "./host-name.js";

/** Below the time after which nodes and common load balancers close an idle connection. */
const IDLE_MS_MAX = 30_000;
const IDLE_CONNECTIONS_MAX = 64;
/** The silence after which TCP probes the peer, as with an agent of Node.js. */
const PROBE_MS = 1_000;

/** The request that has a connection. */
export interface User {
  onProgress(): void;
  onData(bytes: Buffer): void;
  /** Without an error, the peer has closed the connection. */
  onEnd(error?: Error): void;
}

/** A socket for one request at a time. */
export interface Connection {
  socket: net.Socket;
  /** Whether it is connected, and with TLS whether the peer is trusted. */
  isEstablished: boolean;
  user?: User;
}

/** Keeps connections for the next requests. Idle ones do not keep the process alive. */
export class Pool {
  readonly hostName: HostName;
  readonly #agent: http.Agent;
  readonly #authority?: Authority;
  readonly #isSecure: boolean;
  readonly #options: {
    host: string;
    port: number;
    servername?: string;
    lookup: net.LookupFunction;
    ca?: string;
    session?: Buffer;
  };
  readonly #idle: Connection[] = [];
  #isClosed = false;

  constructor({ protocol, hostname, port }: http.RequestOptions, authority: Authority | undefined) {
    const host = String(hostname);
    this.hostName = HostName.of(host);
    this.#authority = authority;
    const { lookup } = this.hostName;
    const options = { keepAlive: true, timeout: IDLE_MS_MAX, maxFreeSockets: IDLE_CONNECTIONS_MAX, lookup };
    this.#isSecure = protocol === "https:";
    this.#options = {
      host,
      port: Number(port ?? (this.#isSecure ? 443 : 80)),
      servername: net.isIP(host) ? undefined : host,
      lookup,
    };
    this.#agent = this.#isSecure ? new https.Agent(options) : new http.Agent(options);
  }

  /** For the requests that go through `node:http`. */
  get agent(): http.Agent {
    this.#followAuthority();
    return this.#agent;
  }

  /** The idle connection that was used last. */
  take(): Connection | undefined {
    return this.#idle.pop();
  }

  /** A new connection. It is the timer of its request that keeps the process alive. */
  connect(): Connection {
    this.#followAuthority();
    const socket: net.Socket = this.#isSecure ? tls.connect(this.#options) : net.connect(this.#options);
    const connection: Connection = { socket, isEstablished: false, user: undefined };
    const end = (error?: Error) => {
      if (error) this.#options.session = undefined;
      if (this.#idle.includes(connection)) this.#idle.splice(this.#idle.indexOf(connection), 1);
      socket.destroy();
      connection.user?.onEnd(error);
    };
    socket.on("connect", () => {
      // Until now, Node.js has begun anew for each address of the host.
      socket.setNoDelay(true).setKeepAlive(true, PROBE_MS).unref();
      connection.user?.onProgress();
    });
    socket.on(this.#isSecure ? "secureConnect" : "connect", () => {
      connection.isEstablished = true;
      connection.user?.onProgress();
    });
    socket.on("session", (session: Buffer) => (this.#options.session = session));
    socket.on("data", (bytes) => (connection.user ? connection.user.onData(bytes) : end()));
    socket.on("timeout", () => connection.user ?? end());
    socket
      .on("error", end)
      .on("end", end)
      .on("close", () => end());
    return connection;
  }

  /** Takes a connection back, and keeps it for at most `idleMs`. */
  release(connection: Connection, idleMs: number): void {
    const { socket } = connection;
    const timeout = Math.min(idleMs, IDLE_MS_MAX);
    connection.user = undefined;
    if (timeout === 0 || this.#isClosed || this.#idle.length === IDLE_CONNECTIONS_MAX) return void socket.destroy();
    if (socket.timeout !== timeout) socket.setTimeout(timeout);
    this.#idle.push(connection);
  }

  /** Closes the idle connections, each of which may lead to a node that has failed. */
  closeIdle(): void {
    this.#idle.splice(0).forEach(({ socket }) => socket.destroy());
    Object.values(this.#agent.freeSockets)
      .flat()
      .forEach((socket) => socket?.destroy());
  }

  /** Keeps no connection any more. */
  close(): void {
    this.#isClosed = true;
    this.closeIdle();
    this.#agent.destroy();
  }

  #followAuthority(): void {
    const ca = this.#isSecure ? this.#authority?.pem() : undefined;
    if (ca === this.#options.ca) return;
    this.#options.ca = ca;
    // A resumed session would not be checked against the new certificates. An agent keeps its sessions by `ca`.
    this.#options.session = undefined;
    (this.#agent as https.Agent).options.ca = ca;
  }
}
