// Stores each input line in a topic, exactly once. The first word of a line is its key.
//
// Usage: go run ./producer ADDRESSES TOPIC < FILE
package main

import (
	"bufio"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"strings"

	"examples/connect"
	v1 "examples/kontiki/v1"
)

func main() {
	channel, err := connect.Channel(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	transactions, topic := v1.NewTransactionsClient(channel), os.Args[2]
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		key, _, _ := strings.Cut(lines.Text(), " ")
		// One record per call keeps this simple; larger batches are much faster.
		records := []*v1.Record{{Key: []byte(key), Value: lines.Bytes()}}
		data := &v1.PartitionRecords_RecordsByKey{RecordsByKey: &v1.RecordSet{Records: records}}
		produce := &v1.UnitWrite_Produce{Produce: &v1.PartitionRecords{Topic: topic, Data: data}}
		unit := &v1.Unit{
			Writes: []*v1.UnitWrite{{Write: produce}},
			// Retries have the same key, so only one of them takes effect.
			Key: &v1.IdempotencyKey{Name: rand.Text(), RetentionMs: 3_600_000},
		}
		if _, err := connect.Retry(transactions.Commit, &v1.CommitUnitRequest{Unit: unit}); err != nil {
			log.Fatal(err)
		}
		fmt.Println("stored", lines.Text())
	}
	if err := lines.Err(); err != nil {
		log.Fatal(err)
	}
}
