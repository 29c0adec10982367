// Moves each message of a queue to another one, in upper case. A unit of work sends the output
// and acknowledges the input together, so no crash or retry loses or repeats an output.
//
// Usage: go run ./unit ADDRESSES INPUT OUTPUT
package main

import (
	"bytes"
	"crypto/rand"
	"log"
	"os"

	"examples/connect"
	v1 "examples/kontiki/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func main() {
	channel, err := connect.Channel(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	queues, transactions := v1.NewQueueClient(channel), v1.NewTransactionsClient(channel)
	input, output := os.Args[2], os.Args[3]
	for {
		// A retry with the same attempt id returns the message of a lost response.
		receive := &v1.ReceiveRequest{Queue: input, WaitMs: 5_000}
		attempt := &v1.ReceiveAttemptRequest{Receive: receive, AttemptId: rand.Text()}
		received, err := connect.Retry(queues.ReceiveAttempt, attempt)
		if err != nil {
			log.Fatal(err)
		}
		for _, message := range received.Messages {
			results := []*v1.OutgoingMessage{{Body: bytes.ToUpper(message.Body)}}
			// A lease can be settled only once, so the receipt is the unit's id.
			settlements := []*v1.Settlement{{Receipt: message.Receipt, Action: &v1.Settlement_Acknowledge{}}}
			send := &v1.UnitWrite_Send{Queue: output, Messages: results}
			settle := &v1.UnitWrite_Settle{Queue: input, Settlements: settlements}
			unit := &v1.Unit{Writes: []*v1.UnitWrite{
				{Write: &v1.UnitWrite_Send_{Send: send}},
				{Write: &v1.UnitWrite_Settle_{Settle: settle}},
			}}
			_, err := connect.Retry(transactions.Commit, &v1.CommitUnitRequest{Unit: unit})
			if status.Code(err) == codes.FailedPrecondition {
				// The lease has ended: an earlier attempt has committed, or the message is delivered again.
				log.Print("not committed: ", err)
			} else if err != nil {
				log.Fatal(err)
			}
		}
	}
}
