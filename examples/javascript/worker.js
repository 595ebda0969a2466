// Handles the events of the channel `orders` as the consumer `billing`. Start as many as you like.

import { CloudEvent } from "cloudevents";
import { call, json } from "./aqueduct.js";

const PROXY = "/v1/channels/orders/proxies/billing";

/** Your work goes here. An event can come twice: its source and id identify it. */
async function handle(event) {
  console.log(JSON.stringify({ id: event.id, data: event.data }));
}

await call("PUT", PROXY, json({ from: "all" }));
for (;;) {
  const { deliveries } = await call("POST", `${PROXY}/pull`, json({ max: 100, wait_ms: 20_000 }));
  const [ack, nack] = [[], []];
  for (const { token, event } of deliveries) {
    try {
      await handle(new CloudEvent(event));
      ack.push(token);
    } catch (error) {
      console.error(error);
      nack.push(token);
    }
  }
  if (deliveries.length > 0) {
    await call("POST", `${PROXY}/settle`, json({ ack, nack, delay_ms: 5_000 }));
  }
}
