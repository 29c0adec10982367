// Begins transactions and leaves them unfinished, which the command line cannot do. The requests
// are encoded here, so that the tests need no client library.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';

function integer(bytes, value) {
  const buffer = Buffer.alloc(bytes);
  buffer.writeIntBE(value, 0, bytes);
  return buffer;
}

const concat = (parts) => Buffer.concat(parts.map((part) => Buffer.from(part)));

/** Encodes a Protobuf field with a string or a message of less than 16 KiB. */
function field(number, ...parts) {
  const { length } = concat(parts);
  const varint = length < 128 ? [length] : [(length & 127) | 128, length >> 7];
  return concat([[(number << 3) | 2], varint, ...parts]);
}

/** Prepares a unit of work that sends one message. */
export async function prepareUnit(cluster, { key, queue, body }) {
  const send = field(2, field(1, queue), field(2, field(2, body)));
  const message = field(1, field(1, send), field(2, field(1, key)));
  const session = connectHttp2(`http://127.0.0.1:${cluster.port('grpc')}`);
  try {
    const call = session.request({
      ':method': 'POST',
      ':path': '/kontiki.v1.Transactions/Prepare',
      'content-type': 'application/grpc',
      te: 'trailers',
    });
    const status = {};
    for (const event of ['response', 'trailers']) call.on(event, (it) => Object.assign(status, it));
    call.end(concat([[0], integer(4, message.length), message])).resume();
    await once(call, 'close');
    assert.equal(status['grpc-status'], '0', status['grpc-message']);
  } finally {
    session.close();
  }
}

const kafkaString = (text) => concat([integer(2, Buffer.byteLength(text)), text]);

/** Sends version 0 of a Kafka request. Returns the response after its throttle time. */
async function kafka(cluster, apiKey, parts) {
  const head = [integer(2, apiKey), integer(2, 0), integer(4, 1), kafkaString('test')];
  const request = concat([...head, ...parts]);
  const socket = connect(cluster.port('kafka'), '127.0.0.1');
  socket.write(concat([integer(4, request.length), request]));
  let response = Buffer.alloc(0);
  for await (const chunk of socket) {
    response = concat([response, chunk]);
    if (response.length >= 4 && response.length >= 4 + response.readInt32BE()) break;
  }
  return response.subarray(12);
}

/** Begins a Kafka transaction in partition 0 of a topic. */
export async function beginKafkaTransaction(cluster, { name, topic }) {
  const [initProducerId, addPartitionsToTxn] = [22, 24];
  const begun = await kafka(cluster, initProducerId, [kafkaString(name), integer(4, 600_000)]);
  assert.equal(begun.readInt16BE(), 0);
  const producer = begun.subarray(2, 12);
  const topics = [integer(4, 1), kafkaString(topic), integer(4, 1), integer(4, 0)];
  const added = await kafka(cluster, addPartitionsToTxn, [kafkaString(name), producer, ...topics]);
  assert.equal(added.readInt16BE(added.length - 2), 0);
}
