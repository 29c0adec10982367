// Package applications tests a running cluster with sarama, kafka-go and franz-go; ../go.py starts
// it. A client's settings are its defaults, except those that its library requires for the call.
package applications

import (
	"crypto/tls"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

var brokers = strings.Split(os.Getenv("BROKERS"), ",")

// A login selects TLS with SASL. Functions that take a nil login use neither.
type login struct {
	tls       *tls.Config
	mechanism string
	user      string
	password  string
}

// A library has the operations that all three clients offer.
type library struct {
	name string
	// produce writes one record for each value, with the value as its key.
	produce func(t *testing.T, login *login, topic string, values []string) error
	// consume joins a group, reads at least count values, commits them and leaves.
	consume func(t *testing.T, login *login, topic, group string, count int) []string
	// listGroups asks every broker once.
	listGroups func(t *testing.T) []string
	// The errors for a wrong password, and for a topic that the user may not access.
	errPassword, errDenied error
}

func forEachLibrary(t *testing.T, test func(t *testing.T, library library)) {
	for _, library := range []library{saramaLibrary, kafkaGoLibrary, franzLibrary} {
		t.Run(library.name, func(t *testing.T) {
			t.Parallel()
			test(t, library)
		})
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T any](t *testing.T, found, expected T) {
	t.Helper()
	if !reflect.DeepEqual(found, expected) {
		t.Fatalf("expected %v, found %v", expected, found)
	}
}

// numbers returns the values from first up to, but not including, end. They sort as text.
func numbers(first, end int) []string {
	var values []string
	for number := first; number < end; number++ {
		values = append(values, fmt.Sprintf("%04d", number))
	}
	return values
}

// testName returns a name for a topic or group that no other test uses.
func testName(t *testing.T) string {
	return strings.ReplaceAll(t.Name(), "/", ".")
}

func createTopic(t *testing.T, login *login, name string, partitions int32) string {
	t.Helper()
	admin := kadm.NewClient(franzClient(t, login))
	_, err := admin.CreateTopic(t.Context(), partitions, -1, nil, name)
	check(t, err)
	return name
}

// committedOffsets returns the offsets of a group that reads one topic, by partition.
func committedOffsets(t *testing.T, group string) map[int32]int64 {
	t.Helper()
	response, err := kadm.NewClient(franzClient(t, nil)).FetchOffsets(t.Context(), group)
	check(t, err)
	check(t, response.Error())
	offsets := map[int32]int64{}
	response.Each(func(offset kadm.OffsetResponse) { offsets[offset.Partition] = offset.At })
	return offsets
}
