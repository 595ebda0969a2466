// The forms of HTTP in which a gateway may answer, and programs that intercept `node:http`.

import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import http from "node:http";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Client } from "aqueduct-client";
import { runProgram, until } from "./cluster.js";
import { accept, serve } from "./servers.js";

const OK = "HTTP/1.1 200 OK\r\n";
const BODY = '{"accepted":[{"seq":7}],"é":0}';
const SIZED = `Content-Length: ${Buffer.byteLength(BODY)}\r\n\r\n${BODY}`;
const CHUNKED = `${OK}Transfer-Encoding: chunked\r\n\r\n`;

/** Publishes 1 and 2 to a server whose first answer `write` gives. Returns their sequences, and the number of connections. */
async function publishTwice(context, write) {
  const node = await serve(context, (request) => {
    if (node.requests.length === 1) return write(request.socket);
    request.socket.write(OK + SIZED.replace(":7", `:${JSON.parse(request.body).data}`));
  });
  const logged = [];
  const client = new Client(node.url, { log: (message) => logged.push(message) });
  const sequences = [(await client.publish("c", 1)).seq, (await client.publish("c", 2)).seq];
  assert.deepEqual(logged, []);
  return [...sequences, node.connections];
}

for (const [form, text, connections, closes] of [
  ["a length", OK + SIZED, 1],
  ["chunks and a trailer", `${CHUNKED}5;a=b\r\n${BODY.slice(0, 5)}\r\n1A\r\n${BODY.slice(5)}\r\n0\r\nA: b\r\n\r\n`, 1],
  ["early hints", `HTTP/1.1 103 Early Hints\r\nLink: </>\r\n\r\n${OK}${SIZED}`, 1],
  ["Connection: close", `${OK}Connection: Close\r\n${SIZED}`, 2],
  ["a short keep-alive", `${OK}Keep-Alive: timeout=1\r\n${SIZED}`, 2],
  ["HTTP/1.0", `HTTP/1.0 200 OK\r\n${SIZED}`, 2],
  ["no length", `${OK}\r\n${BODY}`, 2, true],
]) {
  test(`an answer is read whole and byte by byte: ${form}`, async (context) => {
    for (const parts of [[text], Array.from(Buffer.from(text), (byte) => Buffer.of(byte))]) {
      const write = async (socket) => {
        for (const part of parts) await setImmediate(socket.write(part));
        if (closes) socket.end();
      };
      assert.deepEqual(await publishTwice(context, write), [7, 2, connections]);
    }
  });
}

for (const [fault, text, closes] of [
  ["another protocol", "hello"],
  ["two lengths", `${OK}Content-Length: 1\r\n${SIZED}`],
  ["a negative length", `${OK}Content-Length: -1\r\n\r\n`],
  ["a chunk without a size", `${CHUNKED}x\r\n`],
  ["a chunk beyond its size", `${CHUNKED}1\r\nab\r\n`],
  ["an endless head", OK + "x".repeat(100_000)],
  ["an early end", `${OK}Content-Length: 99\r\n\r\n${BODY}`, true],
]) {
  test(`a bad answer fails its attempt at once: ${fault}`, async (context) => {
    assert.deepEqual(
      await publishTwice(context, (socket) => (closes ? socket.end(text) : socket.write(text))),
      [1, 2, 2],
    );
  });
}

test("a surplus answer is not taken for the next", async (context) => {
  assert.deepEqual(await publishTwice(context, (socket) => socket.write((OK + SIZED).repeat(2))), [7, 2, 2]);
});

test("an idle connection is dropped when the server ends it, writes to it, or is about to end it", async (context) => {
  for (const [seconds, act] of [
    [99, (socket) => socket.end()],
    [99, (socket) => socket.write(OK + SIZED)],
    [2, () => {}],
  ]) {
    const node = await serve(context, (request, response) =>
      accept(request, response.setHeader("keep-alive", `timeout=${seconds}`)),
    );
    node.server.keepAliveTimeout = 0;
    const client = new Client(node.url);
    await client.publish("c", 1);
    act(node.requests[0].socket);
    await until(() => node.requests[0].socket.destroyed);
    assert.deepEqual([(await client.publish("c", 2)).seq, node.connections], [2, 2]);
  }
});

test("a program sees the requests if it observes or replaces those of node:http", async (context) => {
  const client = new Client((await serve(context, accept)).url);
  const observer = context.mock.fn();
  subscribe("http.client.request.start", observer);
  await client.publish("c", 1).finally(() => unsubscribe("http.client.request.start", observer));
  const replaced = context.mock.method(http, "request");
  await client.publish("c", 2);
  assert.deepEqual([observer.mock.callCount(), replaced.mock.callCount()], [1, 1]);
});

test("a program may replace http.request before it loads the package", async (context) => {
  const { url } = await serve(context, accept);
  const program = runProgram(
    context,
    `
    import http from "node:http";
    const { request } = http;
    http.request = (options) => (console.log(options.path), request(options));
    Object.defineProperty(http.request, "name", { value: "request" });
    const { Client } = await import("aqueduct-client");
    await new Client("${url}").publish("c", 1);`,
  );
  assert.deepEqual([await program.ended, program.output], [[0, null], "/v1/channels/c/events\n"]);
});

test("an idle connection to a host's second address does not keep the process alive", async (context) => {
  const { url } = await serve(context, accept);
  const program = runProgram(
    context,
    `
    import dns from "node:dns";
    import { Client } from "aqueduct-client";
    dns.lookup = (host, options, found) => setImmediate(found, null, [{ address: "::1", family: 6 }, { address: "127.0.0.1", family: 4 }]);
    await new Client("${url.replace("127.0.0.1", "localhost")}").publish("c", 1);
    console.log(String(process.getActiveResourcesInfo().includes("TCPSocketWrap")));`,
  );
  assert.deepEqual([await program.ended, program.output], [[0, null], "false\n"]);
});
