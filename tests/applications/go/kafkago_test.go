package applications

import (
	"errors"
	"io"
	"testing"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"
)

var kafkaGoLibrary = library{
	name:        "kafka-go",
	produce:     kafkaGoProduce,
	consume:     kafkaGoConsume,
	listGroups:  kafkaGoListGroups,
	errPassword: kafka.SASLAuthenticationFailed,
	// The writer looks in its list of all topics, which omits those that the user may not describe.
	errDenied: kafka.UnknownTopicOrPartition,
}

func kafkaGoMechanism(t *testing.T, login *login) sasl.Mechanism {
	if login.mechanism == "PLAIN" {
		return plain.Mechanism{Username: login.user, Password: login.password}
	}
	algorithm := scram.SHA256
	if login.mechanism == scram.SHA512.Name() {
		algorithm = scram.SHA512
	}
	mechanism, err := scram.Mechanism(algorithm, login.user, login.password)
	check(t, err)
	return mechanism
}

// kafkaGoClient does not use the shared transport, whose cached metadata would lack the topics
// that another library has just created.
func kafkaGoClient(t *testing.T, login *login) *kafka.Client {
	transport := &kafka.Transport{}
	if login != nil {
		transport.TLS, transport.SASL = login.tls, kafkaGoMechanism(t, login)
	}
	t.Cleanup(transport.CloseIdleConnections)
	return &kafka.Client{Addr: kafka.TCP(brokers...), Transport: transport}
}

func kafkaGoProduce(t *testing.T, login *login, topic string, values []string) error {
	client := kafkaGoClient(t, login)
	writer := &kafka.Writer{Addr: client.Addr, Transport: client.Transport, Topic: topic}
	var messages []kafka.Message
	for _, value := range values {
		messages = append(messages, kafka.Message{Key: []byte(value), Value: []byte(value)})
	}
	return errors.Join(writer.WriteMessages(t.Context(), messages...), writer.Close())
}

func kafkaGoConsume(t *testing.T, login *login, topic, group string, count int) []string {
	config := kafka.ReaderConfig{Brokers: brokers, Topic: topic, GroupID: group}
	if login != nil {
		config.Dialer = &kafka.Dialer{TLS: login.tls, SASLMechanism: kafkaGoMechanism(t, login)}
	}
	reader := kafka.NewReader(config)
	var values []string
	var messages []kafka.Message
	for range count {
		message, err := reader.FetchMessage(t.Context())
		check(t, err)
		values, messages = append(values, string(message.Value)), append(messages, message)
	}
	check(t, reader.CommitMessages(t.Context(), messages...))
	check(t, reader.Close())
	return values
}

func kafkaGoListGroups(t *testing.T) []string {
	response, err := kafkaGoClient(t, nil).ListGroups(t.Context(), &kafka.ListGroupsRequest{})
	check(t, err)
	check(t, response.Error)
	var groups []string
	for _, group := range response.Groups {
		groups = append(groups, group.GroupID)
	}
	return groups
}

// Client.Fetch sends -1 as its session id.
func TestPlainKafkaGoFetchesWithoutSession(t *testing.T) {
	t.Parallel()
	name := createTopic(t, nil, testName(t), 1)
	check(t, saramaProduce(t, nil, name, numbers(0, 5)))
	request := &kafka.FetchRequest{Topic: name, MinBytes: 1, MaxBytes: 1 << 20}
	response, err := kafkaGoClient(t, nil).Fetch(t.Context(), request)
	check(t, err)
	check(t, response.Error)
	equal(t, response.HighWatermark, 5)
	var values []string
	for {
		record, err := response.Records.ReadRecord()
		if err == io.EOF {
			break
		}
		check(t, err)
		value, err := kafka.ReadAll(record.Value)
		check(t, err)
		values = append(values, string(value))
	}
	equal(t, values, numbers(0, 5))
}

// Client.OffsetCommit leaves the leader epoch at 0, and franz-go validates it before it resumes.
func TestPlainKafkaGoCommitIsResumedByFranz(t *testing.T) {
	t.Parallel()
	name := createTopic(t, nil, testName(t), 1)
	check(t, franzProduce(t, nil, name, numbers(0, 50)))
	response, err := kafkaGoClient(t, nil).OffsetCommit(t.Context(), &kafka.OffsetCommitRequest{
		GroupID:      name,
		GenerationID: -1,
		Topics:       map[string][]kafka.OffsetCommit{name: {{Partition: 0, Offset: 40}}},
	})
	check(t, err)
	equal(t, response.Topics[name], []kafka.OffsetCommitPartition{{Partition: 0}})
	equal(t, franzConsume(t, nil, name, name, 10), numbers(40, 50))
}

func TestPlainKafkaGoAdministersATopic(t *testing.T) {
	t.Parallel()
	name, client := testName(t), kafkaGoClient(t, nil)
	retention := kafka.ConfigEntry{ConfigName: "retention.ms", ConfigValue: "7200000"}
	create := &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{{
		Topic:             name,
		NumPartitions:     2,
		ReplicationFactor: 3,
		ConfigEntries:     []kafka.ConfigEntry{retention},
	}}}
	for _, expected := range []error{nil, kafka.TopicAlreadyExists} {
		created, err := client.CreateTopics(t.Context(), create)
		check(t, err)
		failsWith(t, created.Errors[name], expected)
	}

	described, err := client.DescribeConfigs(t.Context(), &kafka.DescribeConfigsRequest{
		Resources: []kafka.DescribeConfigRequestResource{{
			ResourceType: kafka.ResourceTypeTopic,
			ResourceName: name,
			ConfigNames:  []string{"retention.ms"},
		}},
	})
	check(t, err)
	equal(t, len(described.Resources[0].ConfigEntries), 1)
	equal(t, described.Resources[0].ConfigEntries[0].ConfigValue, "7200000")

	partitions, err := kafka.LookupPartitions(t.Context(), "tcp", brokers[0], name)
	check(t, err)
	equal(t, len(partitions), 2)
	equal(t, len(partitions[0].Replicas), 3)

	remove := &kafka.DeleteTopicsRequest{Topics: []string{name}}
	for _, expected := range []error{nil, kafka.UnknownTopicOrPartition} {
		deleted, err := client.DeleteTopics(t.Context(), remove)
		check(t, err)
		failsWith(t, deleted.Errors[name], expected)
	}
}
