// Processes the messages of a queue sequentially.
//
// Usage: node build/worker.js 127.0.0.1:9640,127.0.0.1:9650 tasks

import { setTimeout as sleep } from "node:timers/promises";
import * as grpc from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";
import type { IncomingMessage } from "./generated/kontiki/v1/IncomingMessage.js";
import type { QueueClient } from "./generated/kontiki/v1/Queue.js";
import type { StreamingReceiveResponse } from "./generated/kontiki/v1/StreamingReceiveResponse.js";
import type { ProtoGrpcType } from "./generated/queue.js";

// 64-bit integers are strings, because JavaScript numbers cannot represent all of them.
const options = { includeDirs: ["proto"], longs: String, enums: String, defaults: true };
const proto = grpc.loadPackageDefinition(loadSync("kontiki/v1/queue.proto", options));
const { Queue } = (proto as unknown as ProtoGrpcType).kontiki.v1;

// Maximum number of unacknowledged messages. Their leases run concurrently, so all of them must be
// processed within the queue's `lease_ms` (30 seconds by default).
const CREDIT = 10;

/** Processes a message. It may be redelivered, for example after a crash. */
async function work(message: IncomingMessage): Promise<void> {
  console.log(message.body.toString());
}

/** Acknowledges messages on any node, even if their leases have expired. */
function acknowledge(node: QueueClient, queue: string, receipts: string[]): Promise<void> {
  return new Promise((resolve, reject) => {
    const request = { queue, receipts, evenIfEnded: true };
    node.acknowledge(request, { deadline: Date.now() + 10_000 }, (error) =>
      error ? reject(error) : resolve(),
    );
  });
}

/** Runs until the stream fails. `done`: processed, possibly unacknowledged. */
async function receive(node: QueueClient, queue: string, done: Set<string>): Promise<void> {
  if (done.size > 0) {
    await acknowledge(node, queue, [...done]);
    done.clear();
  }
  const stream = node.streamingReceive();
  stream.write({ queue, credit: CREDIT });
  for await (const answer of stream as AsyncIterable<StreamingReceiveResponse>) {
    const failed = answer.results.filter((result) => result.error).map((result) => result.receipt);
    // For example, the queue briefly had no leader.
    if (failed.length > 0) await acknowledge(node, queue, failed);
    for (const result of answer.results) done.delete(result.receipt);
    for (const message of answer.messages) {
      await work(message);
      done.add(message.receipt);
      // Acknowledge this message and grant credit for the next.
      stream.write({ credit: 1, settlements: [{ receipt: message.receipt, acknowledge: {} }] });
    }
  }
}

const [addresses, queue] = process.argv.slice(2);
const insecure = grpc.credentials.createInsecure();
const channel = {
  // Keepalive pings detect a node that fails without closing its connections.
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 5_000,
  // A single message may be larger than the 4 MiB that gRPC accepts by default.
  "grpc.max_receive_message_length": -1,
};
const nodes = addresses.split(",").map((address) => new Queue(address, insecure, channel));
const done = new Set<string>();
for (;;) {
  try {
    await receive(nodes[0], queue, done);
  } catch (error) {
    const { code, message } = error as grpc.ServiceError;
    if (code === grpc.status.NOT_FOUND) throw error;
    console.error(`trying the next node: ${message}`);
  }
  nodes.push(nodes.shift()!);
  await sleep(200);
}
