// The connections to one address.

import * as http from "node:http";
import * as https from "node:https";
import type { Socket } from "node:net";
import type { Authority } from "./authority.js";
import { HostName } from "./host-name.js";

/** Below the time after which nodes and common load balancers close an idle connection. */
const IDLE_MS_MAX = 30_000;
const IDLE_CONNECTIONS_MAX = 64;

function closeSocket(this: Socket): void {
  this.destroy();
}

/** What a server writes to an idle connection must not be taken for the next answer. */
function closeAtIdleData(agent: http.Agent): void {
  agent.on("free", (socket: Socket) => socket.on("data", closeSocket));
  const { reuseSocket } = agent;
  agent.reuseSocket = (socket, request) => reuseSocket.call(agent, socket.off("data", closeSocket), request);
}

/** Keeps connections for the next requests. Idle ones do not keep the process alive. */
export class Pool {
  readonly hostName: HostName;
  readonly #agent: http.Agent;
  readonly #authority?: Authority;

  constructor({ protocol, hostname }: http.RequestOptions, authority: Authority | undefined) {
    this.hostName = HostName.of(String(hostname));
    this.#authority = authority;
    const { lookup } = this.hostName;
    const options = { keepAlive: true, timeout: IDLE_MS_MAX, maxFreeSockets: IDLE_CONNECTIONS_MAX, lookup };
    this.#agent = protocol === "https:" ? new https.Agent(options) : new http.Agent(options);
    closeAtIdleData(this.#agent);
  }

  /** Its new connections trust the authority's current certificates. */
  get agent(): http.Agent {
    if (this.#agent instanceof https.Agent) this.#agent.options.ca = this.#authority?.pem();
    return this.#agent;
  }

  /** Closes the idle connections, each of which may lead to a node that has failed. */
  closeIdle(): void {
    Object.values(this.#agent.freeSockets)
      .flat()
      .forEach((socket) => socket?.destroy());
  }

  /** Keeps no connection any more. */
  close(): void {
    this.#agent.destroy();
  }
}
