// Fails every job of a queue. Its arguments are the cluster's URL, the file of its certificate, and the queue.

import { Client } from "aqueduct-client";

const [url, ca, queue] = process.argv.slice(2);

function lookUp(): never {
  throw new RangeError("no such user");
}

await new Client([url], { token: process.env.TOKEN, ca }).queue(queue).work(() => lookUp());
