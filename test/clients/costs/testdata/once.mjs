// Like once.py.

import { randomUUID } from "node:crypto";
import { stdin } from "node:process";
import { createInterface } from "node:readline";
import { Client } from "highwater";

const client = new Client(), options = { waitMs: 60_000 };
const calls = {
  hold: () => client.withLease("job", options, () => {}),
  once: (run) => client.runOnce("job", run, options, () => {}),
};
for await (const line of createInterface({ input: stdin })) {
  const [call, hosts] = line.split(" ");
  await Promise.all(Array(Number(hosts)).fill(randomUUID()).map(calls[call]));
  console.log("done");
}
await client.close();
