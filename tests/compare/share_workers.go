// The workers of franz-go for _jobs.py, which describes the arguments and the output.
package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func argument(index int) int {
	number, err := strconv.Atoi(os.Args[index])
	if err != nil {
		log.Fatal(err)
	}
	return number
}

func work(addresses, topic string, jobMs, badEvery int) {
	brokers := kgo.SeedBrokers(strings.Split(addresses, ",")...)
	member, err := kgo.NewClient(brokers, kgo.ShareGroup(topic), kgo.ConsumeTopics(topic))
	if err != nil {
		log.Fatal(err)
	}
	for {
		fetches := member.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		var jobs []string
		fails := false
		for _, record := range fetches.Records() {
			job := int(binary.BigEndian.Uint32(record.Value))
			jobs = append(jobs, strconv.Itoa(job))
			fails = fails || badEvery > 0 && (job+1)%badEvery == 0
		}
		time.Sleep(time.Duration(jobMs*len(jobs)) * time.Millisecond)
		if fails {
			member.MarkAcks(kgo.AckRelease)
		} else if len(jobs) > 0 {
			fmt.Println("done", strings.Join(jobs, " "))
		}
	}
}

func main() {
	for range argument(3) {
		go work(os.Args[1], os.Args[2], argument(4), argument(5))
	}
	select {}
}
