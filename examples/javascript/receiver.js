// Receives a webhook and verifies its signatures: WEBHOOK_SECRET=whsec_... node receiver.js [PORT]

import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { HTTP } from "cloudevents";
import { Webhook, WebhookVerificationError } from "standardwebhooks";

const webhook = new Webhook(process.env.WEBHOOK_SECRET);

/** Your work goes here. An event can come twice: its source and id identify it. */
async function handle(event) {
  console.log(JSON.stringify({ id: event.id, data: event.data }));
}

const server = createServer(async (request, response) => {
  try {
    const body = await buffer(request);
    webhook.verify(body, request.headers, { jsonParse: false });
    await handle(HTTP.toEvent({ headers: request.headers, body: body.toString() }));
    // 2xx acknowledges the event. After an error it comes again.
    response.writeHead(204).end();
  } catch (error) {
    console.error(error);
    response.writeHead(error instanceof WebhookVerificationError ? 401 : 500).end();
  }
});
server.listen(Number(process.argv[2] ?? 8080), "127.0.0.1", () => {
  console.log(JSON.stringify({ url: `http://127.0.0.1:${server.address().port}/` }));
});
