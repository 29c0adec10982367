// Command purchases writes three records with franz-go, and reads them in a consumer group.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	broker := flag.String("broker", "localhost:9092", "Kafka address of any node")
	flag.Parse()
	if err := run(context.Background(), *broker); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, broker string) error {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(broker),
		kgo.AllowAutoTopicCreation(),
		kgo.DefaultProduceTopic("purchases-go"),
		kgo.ConsumeTopics("purchases-go"),
		kgo.ConsumerGroup("shipping-go"),
	)
	if err != nil {
		return err
	}
	defer client.Close()

	items := []string{"keyboard", "mouse", "monitor"}
	for _, item := range items {
		if err := client.ProduceSync(ctx, kgo.StringRecord(item)).FirstErr(); err != nil {
			return err
		}
	}

	for count := 0; count < len(items); {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, record := range fetches.Records() {
			fmt.Printf("offset %d: %s\n", record.Offset, record.Value)
			count++
		}
	}
	// The next run continues after these records.
	return client.CommitUncommittedOffsets(ctx)
}
