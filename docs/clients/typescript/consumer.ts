// Prints a topic's records from the beginning, and resumes after a restart.
//
// Usage: node build/consumer.js 127.0.0.1:9640,127.0.0.1:9650 notes

import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import * as grpc from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";
import type { Error as Failure } from "./generated/kontiki/v1/Error.js";
import type { FetchedPartition } from "./generated/kontiki/v1/FetchedPartition.js";
import type { FetchResponse } from "./generated/kontiki/v1/FetchResponse.js";
import type { ListOffsetsResponse } from "./generated/kontiki/v1/ListOffsetsResponse.js";
import type { LogClient } from "./generated/kontiki/v1/Log.js";
import type { ProtoGrpcType } from "./generated/log.js";

// 64-bit integers are strings, because JavaScript numbers cannot represent all of them.
const options = { includeDirs: ["proto"], longs: String, enums: String, defaults: true };
const proto = grpc.loadPackageDefinition(loadSync("kontiki/v1/log.proto", options));
const { Log } = (proto as unknown as ProtoGrpcType).kontiki.v1;

type End<T> = [options: grpc.CallOptions, callback: grpc.requestCallback<T>];

/** Wraps a call in a promise, with a deadline of 10 seconds. */
function call<T>(start: (...end: End<T>) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    start({ deadline: Date.now() + 10_000 }, (error, answer) =>
      answer ? resolve(answer) : reject(error),
    );
  });
}

/** Waits up to 5 seconds for records at an offset, or at the log start. */
async function read(node: LogClient, topic: string, offset?: string): Promise<FetchedPartition> {
  const place = { topic, partition: 0 };
  if (offset === undefined) {
    // The log start offset is above 0 once retention has deleted records.
    const queries = [{ ...place, earliest: true }];
    const { results } = await call<ListOffsetsResponse>((...end) =>
      node.listOffsets({ queries }, ...end),
    );
    check(results[0].error);
    offset = results[0].offset;
  }
  const request = { partitions: [{ ...place, offset }], maxWaitMs: 5_000 };
  const { partitions } = await call<FetchResponse>((...end) => node.fetch(request, ...end));
  check(partitions[0].error);
  return partitions[0];
}

/** Throws a partition's error, if the response contains one. */
function check(error?: Failure | null): void {
  if (error) throw Object.assign(new Error(error.message), { code: error.kind });
}

const [addresses, topic] = process.argv.slice(2);
// A single record may be larger than the 4 MiB that gRPC accepts by default.
const limits = { "grpc.max_receive_message_length": -1 };
const insecure = grpc.credentials.createInsecure();
const nodes = addresses.split(",").map((address) => new Log(address, insecure, limits));

// Without a consumer group, the application stores its own offset.
const position = `${topic}.offset`;
let offset = existsSync(position) ? readFileSync(position, "utf8") : undefined;
for (;;) {
  try {
    const { records, nextOffset } = await read(nodes[0], topic, offset);
    for (const record of records) console.log(record.value?.toString());
    // Save after processing: a crash may repeat records but loses none.
    offset = nextOffset;
    writeFileSync(position, offset);
  } catch (error) {
    const { code, message } = error as { code: string | number; message: string };
    // The topic does not exist, or the record at this offset was deleted.
    if (code === "ERROR_KIND_NOT_FOUND") throw error;
    // Offsets are the same on all nodes, so any node can resume the read.
    console.error(`trying the next node: ${message}`);
    nodes.push(nodes.shift()!);
    await sleep(200);
  }
}
