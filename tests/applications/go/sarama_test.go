package applications

import (
	"context"
	"maps"
	"slices"
	"sync"
	"testing"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

var saramaLibrary = library{
	name:        "sarama",
	produce:     saramaProduce,
	consume:     saramaConsume,
	listGroups:  saramaListGroups,
	errPassword: sarama.ErrSASLAuthenticationFailed,
	errDenied:   sarama.ErrTopicAuthorizationFailed,
}

// scramClient adapts a SCRAM library, because sarama includes none.
type scramClient struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (c *scramClient) Begin(user, password, authorizationID string) error {
	client, err := c.hash.NewClient(user, password, authorizationID)
	if err == nil {
		c.ClientConversation = client.NewConversation()
	}
	return err
}

func saramaConfig(login *login) *sarama.Config {
	config := sarama.NewConfig()
	// A SyncProducer requires this.
	config.Producer.Return.Successes = true
	// By default, a new group skips the existing records.
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	if login != nil {
		config.Net.TLS.Enable, config.Net.TLS.Config = true, login.tls
		sasl := &config.Net.SASL
		sasl.Enable, sasl.Mechanism = true, sarama.SASLMechanism(login.mechanism)
		sasl.User, sasl.Password = login.user, login.password
		hash := scram.SHA256
		if sasl.Mechanism == sarama.SASLTypeSCRAMSHA512 {
			hash = scram.SHA512
		}
		sasl.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient {
			return &scramClient{hash: hash}
		}
	}
	return config
}

func saramaSend(producer sarama.SyncProducer, topic string, values []string) error {
	for _, value := range values {
		text := sarama.StringEncoder(value)
		message := &sarama.ProducerMessage{Topic: topic, Key: text, Value: text}
		if _, _, err := producer.SendMessage(message); err != nil {
			return err
		}
	}
	return nil
}

func saramaProduce(_ *testing.T, login *login, topic string, values []string) error {
	producer, err := sarama.NewSyncProducer(brokers, saramaConfig(login))
	if err != nil {
		return err
	}
	defer producer.Close()
	return saramaSend(producer, topic, values)
}

// A collector ends its session when it has count values.
type collector struct {
	count  int
	stop   context.CancelFunc
	mutex  sync.Mutex
	values []string
}

func (*collector) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*collector) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (c *collector) ConsumeClaim(
	session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim,
) error {
	for message := range claim.Messages() {
		session.MarkMessage(message, "")
		c.mutex.Lock()
		c.values = append(c.values, string(message.Value))
		if len(c.values) == c.count {
			c.stop()
		}
		c.mutex.Unlock()
	}
	return nil
}

func saramaConsume(t *testing.T, login *login, topic, group string, count int) []string {
	consumer, err := sarama.NewConsumerGroup(brokers, group, saramaConfig(login))
	check(t, err)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	handler := &collector{count: count, stop: stop}
	for ctx.Err() == nil {
		check(t, consumer.Consume(ctx, []string{topic}, handler))
	}
	check(t, consumer.Close())
	return handler.values
}

func saramaAdmin(t *testing.T) sarama.ClusterAdmin {
	admin, err := sarama.NewClusterAdmin(brokers, sarama.NewConfig())
	check(t, err)
	t.Cleanup(func() { check(t, admin.Close()) })
	return admin
}

func saramaListGroups(t *testing.T) []string {
	groups, err := saramaAdmin(t).ListConsumerGroups()
	check(t, err)
	return slices.Collect(maps.Keys(groups))
}

// AddMessageToTxn leaves the leader epoch at 0, and franz-go validates it before it resumes.
func TestPlainSaramaTransactionIsResumedByFranz(t *testing.T) {
	t.Parallel()
	name := createTopic(t, nil, testName(t), 1)
	output := createTopic(t, nil, name+".output", 1)
	check(t, saramaProduce(t, nil, name, numbers(0, 50)))
	config := saramaConfig(nil)
	config.Producer.Transaction.ID = name
	// Transactions require these three.
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Net.MaxOpenRequests = 1
	producer, err := sarama.NewSyncProducer(brokers, config)
	check(t, err)
	defer producer.Close()

	transact := func(first, end int, finish func() error) {
		check(t, producer.BeginTxn())
		check(t, saramaSend(producer, output, numbers(first, end)))
		last := &sarama.ConsumerMessage{Topic: name, Offset: int64(end - 1)}
		check(t, producer.AddMessageToTxn(last, name, nil))
		check(t, finish())
	}
	transact(0, 20, producer.CommitTxn)
	transact(20, 45, producer.AbortTxn)
	equal(t, committedOffsets(t, name), map[int32]int64{0: 20})
	transact(20, 40, producer.CommitTxn)

	equal(t, franzReadCommitted(t, output, 40), numbers(0, 40))
	equal(t, franzConsume(t, nil, name, name, 10), numbers(40, 50))
}

func TestPlainSaramaAdministersATopicAndAGroup(t *testing.T) {
	t.Parallel()
	name, admin := testName(t), saramaAdmin(t)
	detail := &sarama.TopicDetail{
		NumPartitions:     1,
		ReplicationFactor: 3,
		ConfigEntries:     map[string]*string{"retention.ms": new("7200000")},
	}
	check(t, admin.CreateTopic(name, detail, false))
	failsWith(t, admin.CreateTopic(name, detail, false), sarama.ErrTopicAlreadyExists)
	check(t, saramaProduce(t, nil, name, numbers(0, 10)))
	check(t, admin.DeleteRecords(name, map[int32]int64{0: 4}))
	equal(t, saramaConsume(t, nil, name, name, 6), numbers(4, 10))

	check(t, admin.CreatePartitions(name, 4, nil, false))
	topics, err := admin.ListTopics()
	check(t, err)
	equal(t, topics[name].NumPartitions, 4)
	equal(t, topics[name].ReplicationFactor, 3)
	equal(t, topics[name].ConfigEntries["retention.ms"], new("7200000"))

	groups, err := admin.DescribeConsumerGroups([]string{name})
	check(t, err)
	equal(t, groups[0].State, "Empty")
	offsets, err := admin.ListConsumerGroupOffsets(name, nil)
	check(t, err)
	equal(t, offsets.GetBlock(name, 0).Offset, 10)
	check(t, admin.DeleteConsumerGroup(name))
	equal(t, committedOffsets(t, name), map[int32]int64{})

	check(t, admin.DeleteTopic(name))
	failsWith(t, admin.DeleteTopic(name), sarama.ErrUnknownTopicOrPartition)
}
