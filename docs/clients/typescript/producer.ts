// Writes each input line to a topic. Retries are idempotent.
//
// Usage: node build/producer.js 127.0.0.1:9640,127.0.0.1:9650 notes < notes.txt

import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import * as grpc from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";
import type { InitProducerResponse } from "./generated/kontiki/v1/InitProducerResponse.js";
import type { LogClient } from "./generated/kontiki/v1/Log.js";
import type { ProduceResponse } from "./generated/kontiki/v1/ProduceResponse.js";
import type { ProtoGrpcType } from "./generated/log.js";

// 64-bit integers are strings, because JavaScript numbers cannot represent all of them.
const options = { includeDirs: ["proto"], longs: String, enums: String, defaults: true };
const proto = grpc.loadPackageDefinition(loadSync("kontiki/v1/log.proto", options));
const { Log } = (proto as unknown as ProtoGrpcType).kontiki.v1;

// Retryable errors. After UNKNOWN, DEADLINE_EXCEEDED, or UNAVAILABLE from a broken connection, the
// records may or may not have been stored.
const { UNAVAILABLE, UNKNOWN, DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED } = grpc.status;
const STATUS = [UNAVAILABLE, UNKNOWN, DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED];
const KINDS = ["NOT_LEADER", "UNAVAILABLE", "UNKNOWN", "THROTTLED"];
const RETRIED = new Set<string | number>([...STATUS, ...KINDS.map((kind) => `ERROR_KIND_${kind}`)]);

type End<T> = [options: grpc.CallOptions, callback: grpc.requestCallback<T>];

/** Wraps a call in a promise, with a deadline of 10 seconds. */
function call<T>(start: (...end: End<T>) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    start({ deadline: Date.now() + 10_000 }, (error, answer) =>
      answer ? resolve(answer) : reject(error),
    );
  });
}

/** Producer for one partition; each partition has its own sequence numbers. */
class Producer {
  private identity?: InitProducerResponse;
  private sequence = 0;

  constructor(
    private nodes: LogClient[],
    private topic: string,
    private partition = 0,
  ) {}

  /** Stores the values as one batch, and returns the offset of the first one. */
  async send(values: string[]): Promise<string> {
    for (;;) {
      try {
        const offset = await this.attempt(values);
        // Advance only on success: the cluster detects a retry by its unchanged sequence number.
        // The sequence counts records and wraps at 2^31.
        this.sequence = (this.sequence + values.length) % 2 ** 31;
        return offset;
      } catch (error) {
        const { code, message } = error as { code: string | number; message: string };
        if (!RETRIED.has(code)) throw error;
        console.error(`trying the next node: ${message}`);
      }
      this.nodes.push(this.nodes.shift()!);
      await sleep(200);
    }
  }

  private async attempt(values: string[]): Promise<string> {
    const node = this.nodes[0];
    this.identity ??= await call<InitProducerResponse>((...end) => node.initProducer({}, ...end));
    const records = {
      records: values.map((value) => ({ value: Buffer.from(value) })),
      producer: { ...this.identity, baseSequence: this.sequence },
    };
    const partitions = [{ topic: this.topic, partition: this.partition, records }];
    const answer = await call<ProduceResponse>((...end) => node.produce({ partitions }, ...end));
    const [{ error, baseOffset }] = answer.results;
    if (error) throw Object.assign(new Error(error.message), { code: error.kind });
    return baseOffset;
  }
}

const [addresses, topic] = process.argv.slice(2);
const insecure = grpc.credentials.createInsecure();
const nodes = addresses.split(",").map((address) => new Log(address, insecure));
const producer = new Producer(nodes, topic);
for await (const line of createInterface({ input: process.stdin })) {
  // One record per batch keeps this simple; larger batches are much faster.
  console.log(await producer.send([line]));
}
