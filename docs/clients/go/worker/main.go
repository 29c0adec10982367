// Runs the jobs of a queue, however long they take. A job can run again after a crash.
//
// Usage: go run ./worker ADDRESSES QUEUE
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"examples/connect"
	v1 "examples/kontiki/v1"
)

const leaseMs, renewal = 15_000, 3 * time.Second

// work takes a second for each dot in the job, and prints it.
func work(job string) error {
	if job == "fail" {
		return errors.New("the job asked to fail")
	}
	time.Sleep(time.Duration(strings.Count(job, ".")) * time.Second)
	_, err := fmt.Println(job)
	return err
}

// run extends the lease until the job ends, and then settles its message.
func run(queues v1.QueueClient, queue string, message *v1.IncomingMessage) error {
	receipts, done := []string{message.Receipt}, make(chan error)
	go func() { done <- work(string(message.Body)) }()
	for renewals := time.Tick(renewal); ; {
		select {
		case <-renewals:
			ctx, cancel := context.WithTimeout(context.Background(), renewal)
			extend := &v1.ExtendRequest{Queue: queue, Receipts: receipts, LeaseMs: leaseMs}
			if response, err := queues.Extend(ctx, extend); err != nil || response.Results[0].Error != nil {
				log.Print("lease not extended: ", err, response)
			}
			cancel()
		case err := <-done:
			// The results need no check: a message that is not settled is delivered again.
			if err == nil {
				acknowledge := &v1.AcknowledgeRequest{Queue: queue, Receipts: receipts, EvenIfEnded: true}
				_, err = connect.Retry(queues.Acknowledge, acknowledge)
			} else {
				log.Print("job failed: ", err)
				release := &v1.ReleaseRequest{Queue: queue, Receipts: receipts, Failed: true}
				_, err = connect.Retry(queues.Release, release)
			}
			return err
		}
	}
}

func main() {
	channel, err := connect.Channel(os.Args[1])
	queues, queue := v1.NewQueueClient(channel), os.Args[2]
	for err == nil {
		// A retry with the same attempt id returns the message of a lost response.
		receive := &v1.ReceiveRequest{Queue: queue, LeaseMs: leaseMs, WaitMs: 5_000}
		attempt := &v1.ReceiveAttemptRequest{Receive: receive, AttemptId: rand.Text()}
		var received *v1.ReceiveResponse
		if received, err = connect.Retry(queues.ReceiveAttempt, attempt); len(received.GetMessages()) > 0 {
			err = run(queues, queue, received.Messages[0])
		}
	}
	log.Fatal(err)
}
