package applications

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

var franzLibrary = library{
	name:        "franz-go",
	produce:     franzProduce,
	consume:     franzConsume,
	listGroups:  franzListGroups,
	errPassword: kerr.SaslAuthenticationFailed,
	errDenied:   kerr.TopicAuthorizationFailed,
}

func franzClient(t *testing.T, login *login, options ...kgo.Opt) *kgo.Client {
	options = append(options, kgo.SeedBrokers(brokers...))
	if login != nil {
		credentials := scram.Auth{User: login.user, Pass: login.password}
		mechanism := map[string]sasl.Mechanism{
			"PLAIN":         plain.Auth{User: login.user, Pass: login.password}.AsMechanism(),
			"SCRAM-SHA-256": credentials.AsSha256Mechanism(),
			"SCRAM-SHA-512": credentials.AsSha512Mechanism(),
		}[login.mechanism]
		options = append(options, kgo.DialTLSConfig(login.tls), kgo.SASL(mechanism))
	}
	client, err := kgo.NewClient(options...)
	check(t, err)
	t.Cleanup(client.Close)
	return client
}

func franzRecords(topic string, values []string) []*kgo.Record {
	var records []*kgo.Record
	for _, value := range values {
		data := []byte(value)
		records = append(records, &kgo.Record{Topic: topic, Key: data, Value: data})
	}
	return records
}

func franzProduce(t *testing.T, login *login, topic string, values []string) error {
	client := franzClient(t, login)
	if err := client.Ping(t.Context()); err != nil {
		return err
	}
	return client.ProduceSync(t.Context(), franzRecords(topic, values)...).FirstErr()
}

// franzPoll returns at least count values. It fails if the client reports lost records.
func franzPoll(t *testing.T, client *kgo.Client, count int) []string {
	t.Helper()
	var values []string
	for len(values) < count {
		fetches := client.PollFetches(t.Context())
		check(t, fetches.Err())
		for _, record := range fetches.Records() {
			values = append(values, string(record.Value))
		}
	}
	return values
}

func franzConsume(t *testing.T, login *login, topic, group string, count int) []string {
	t.Helper()
	client := franzClient(t, login, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group))
	defer client.Close()
	values := franzPoll(t, client, count)
	check(t, client.CommitUncommittedOffsets(t.Context()))
	return values
}

func franzReadCommitted(t *testing.T, topic string, count int) []string {
	t.Helper()
	isolation := kgo.FetchIsolationLevel(kgo.ReadCommitted())
	return franzPoll(t, franzClient(t, nil, kgo.ConsumeTopics(topic), isolation), count)
}

func franzListGroups(t *testing.T) []string {
	groups, err := kadm.NewClient(franzClient(t, nil)).ListGroups(t.Context())
	check(t, err)
	return groups.Groups()
}

func TestPlainFranzMembersDividePartitions(t *testing.T) {
	t.Parallel()
	name := createTopic(t, nil, testName(t), 6)
	admin := kadm.NewClient(franzClient(t, nil))
	for _, shares := range [][]int{{6}, {3, 3}, {2, 2, 2}} {
		franzClient(t, nil, kgo.ConsumeTopics(name), kgo.ConsumerGroup(name))
		for {
			groups, err := admin.DescribeGroups(t.Context(), name)
			check(t, err)
			var found []int
			var partitions []int32
			for _, member := range groups[name].Members {
				assignment, ok := member.Assigned.AsConsumer()
				if ok && len(assignment.Topics) > 0 {
					found = append(found, len(assignment.Topics[0].Partitions))
					partitions = append(partitions, assignment.Topics[0].Partitions...)
				}
			}
			if slices.Equal(found, shares) {
				slices.Sort(partitions)
				equal(t, partitions, []int32{0, 1, 2, 3, 4, 5})
				break
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
}

func TestPlainFranzCopiesExactlyOnce(t *testing.T) {
	t.Parallel()
	name := createTopic(t, nil, testName(t), 1)
	output := createTopic(t, nil, name+".output", 1)
	check(t, franzProduce(t, nil, name, numbers(0, 50)))
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(brokers...),
		kgo.TransactionalID(name), kgo.ConsumerGroup(name), kgo.ConsumeTopics(name))
	check(t, err)
	defer session.Close()
	// The abort rewinds the input, so that the second transaction reads it again.
	for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		values := franzPoll(t, session.Client(), 50)
		check(t, session.Begin())
		check(t, session.ProduceSync(t.Context(), franzRecords(output, values)...).FirstErr())
		committed, err := session.End(t.Context(), end)
		check(t, err)
		equal(t, committed, end == kgo.TryCommit)
	}
	// A duplicate would come before this record.
	check(t, franzProduce(t, nil, output, numbers(50, 51)))
	equal(t, franzReadCommitted(t, output, 51), numbers(0, 51))
	equal(t, committedOffsets(t, name), map[int32]int64{0: 50})
}

// After a coordinator has moved, kafka-go commits to the former one until its next heartbeat, and
// returns an error to the application. Only franz-go can send the request to a chosen node.
func TestPlainEveryNodeAcceptsCommits(t *testing.T) {
	t.Parallel()
	name, client := createTopic(t, nil, testName(t), 1), franzClient(t, nil)
	for node := 1; node <= 3; node++ {
		partition := kmsg.NewOffsetCommitRequestTopicPartition()
		partition.Offset = int64(node)
		request := kmsg.NewPtrOffsetCommitRequest()
		request.Group = name
		request.Topics = []kmsg.OffsetCommitRequestTopic{
			{Topic: name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{partition}},
		}
		response, err := request.RequestWith(t.Context(), client.Broker(node))
		check(t, err)
		check(t, kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode))
		equal(t, committedOffsets(t, name), map[int32]int64{0: partition.Offset})
	}
}

func TestPlainFranzReportsLag(t *testing.T) {
	t.Parallel()
	name := createTopic(t, nil, testName(t), 1)
	check(t, franzProduce(t, nil, name, numbers(0, 20)))
	franzConsume(t, nil, name, name, 20)
	check(t, franzProduce(t, nil, name, numbers(20, 27)))
	lags, err := kadm.NewClient(franzClient(t, nil)).Lag(t.Context(), name)
	check(t, err)
	check(t, lags.Error())
	equal(t, lags[name].State, "Empty")
	equal(t, lags[name].Lag.Total(), 7)
}
