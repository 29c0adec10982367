<?php

// Publishes and consumes jobs with the defaults of php-amqplib, which logs in with AMQPLAIN.
// Arguments: host, port, user and password.

declare(strict_types=1);

use PhpAmqpLib\Connection\AMQPStreamConnection;
use PhpAmqpLib\Message\AMQPMessage;
use PhpAmqpLib\Wire\AMQPTable;

require 'PhpAmqpLib/autoload.php';

const TIMEOUT_S = 300;

[, $host, $port, $user, $password] = $argv;
$connection = new AMQPStreamConnection($host, (int) $port, $user, $password);
$channel = $connection->channel();
$deadLetters = new AMQPTable([
    'x-dead-letter-exchange' => '',
    'x-dead-letter-routing-key' => 'failed',
]);
$channel->queue_declare('failed', durable: true, auto_delete: false);
$channel->queue_declare('jobs', durable: true, auto_delete: false, arguments: $deadLetters);

$channel->confirm_select();
foreach (['first', 'invalid', 'last'] as $number => $body) {
    $properties = ['application_headers' => new AMQPTable(['number' => $number])];
    $channel->basic_publish(new AMQPMessage($body, $properties), '', 'jobs');
}
$channel->wait_for_pending_acks(TIMEOUT_S);

$channel->basic_qos(0, 1, false);
foreach (['jobs' => 3, 'failed' => 1] as $queue => $remaining) {
    $handle = function (AMQPMessage $message) use ($queue, &$remaining): void {
        $headers = $message->get('application_headers')->getNativeData();
        $reason = $headers['x-death'][0]['reason'] ?? 'new';
        echo "$queue {$headers['number']} {$message->getBody()} $reason\n";
        if ($queue === 'jobs' && $message->getBody() === 'invalid') {
            $message->reject(false);
        } else {
            $message->ack();
        }
        $remaining--;
    };
    $channel->basic_consume($queue, callback: $handle);
    while ($remaining > 0) {
        $channel->wait(timeout: TIMEOUT_S);
    }
}
$connection->close();
