// Stores each input line in a topic, exactly once. The first word of a line is its key.
//
// Usage: node build/producer.js ADDRESSES TOPIC < FILE

import { randomUUID } from "node:crypto";
import { createInterface } from "node:readline";
import { channel, retry, Transactions } from "./connect.js";

const [addresses, topic] = process.argv.slice(2);
const transactions = new Transactions(...channel(addresses));

for await (const line of createInterface({ input: process.stdin })) {
  // One record per call keeps this simple; larger batches are much faster.
  const records = [{ key: Buffer.from(line.split(" ")[0]), value: Buffer.from(line) }];
  const unit = {
    writes: [{ produce: { topic, recordsByKey: { records } } }],
    // Retries have the same key, so only one of them takes effect.
    key: { name: randomUUID(), retentionMs: 3_600_000 },
  };
  await retry((...call) => transactions.commit({ unit }, ...call));
  console.log(`stored ${line}`);
}
