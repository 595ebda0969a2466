// Publishes orders to the channel `orders`: node publish.js [COUNT]

import { randomUUID } from "node:crypto";
import { CloudEvent, HTTP } from "cloudevents";
import { call } from "./aqueduct.js";

const count = Number(process.argv[2] ?? 1);
for (let order = 1; order <= count; order++) {
  // Every attempt has this source and id, so the channel takes the event once.
  const event = new CloudEvent({
    source: "/shop",
    id: randomUUID(),
    type: "order.placed",
    data: { order, item: "crème brûlée" },
  });
  const { accepted } = await call("POST", "/v1/channels/orders/events", HTTP.structured(event));
  console.log(JSON.stringify({ id: event.id, ...accepted[0] }));
}
