// Prints a topic's records from the beginning, and resumes after a restart.
//
// Usage: node build/consumer.js ADDRESSES TOPIC

import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { channel, Log, retry } from "./connect.js";
import type { FetchResponse } from "./generated/kontiki/v1/FetchResponse.js";
import type { MetadataResponse } from "./generated/kontiki/v1/MetadataResponse.js";

const OFFSET_OUT_OF_RANGE = 1012;
const TRANSIENT = /_(NOT_LEADER|THROTTLED|UNAVAILABLE|UNKNOWN)$/;

const [addresses, topic] = process.argv.slice(2);
const log = new Log(...channel(addresses));
const metadata = await retry<MetadataResponse>((...call) =>
  log.metadata({ topics: [topic] }, ...call),
);
if (metadata.topics[0].error) throw new Error(metadata.topics[0].error.message);

// Without a consumer group, the application stores its own offsets.
const file = `${topic}.offsets`;
const offsets: string[] = existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : [];
metadata.topics[0].partitions.forEach(({ partition }) => (offsets[partition] ??= "0"));
for (;;) {
  const partitions = offsets.map((offset, partition) => ({ topic, partition, offset }));
  const fetched = await retry<FetchResponse>((...call) =>
    log.fetch({ partitions, maxWaitMs: 5_000 }, ...call),
  );
  for (const { partition, error, records, nextOffset, logStartOffset } of fetched.partitions) {
    for (const record of records) console.log(record.value?.toString());
    if (!error) {
      offsets[partition] = nextOffset;
      continue;
    }
    console.error(error.message);
    // Retention has deleted the records at the offset.
    if (error.code === OFFSET_OUT_OF_RANGE) offsets[partition] = logStartOffset;
    else if (TRANSIENT.test(error.kind)) await sleep(200);
    else process.exit(1);
  }
  // Save after processing: a crash may repeat records but loses none.
  writeFileSync(file, JSON.stringify(offsets));
}
