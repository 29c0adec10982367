// Tests that are the same for every library.

package applications

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

func TestPlainGroupResumesAtItsCommit(t *testing.T) {
	t.Parallel()
	forEachLibrary(t, func(t *testing.T, library library) {
		name := createTopic(t, nil, testName(t), 3)
		for _, values := range [][]string{numbers(0, 300), numbers(300, 400)} {
			check(t, library.produce(t, nil, name, values))
			found := library.consume(t, nil, name, name, len(values))
			slices.Sort(found)
			equal(t, found, values)
		}
		var total int64
		for _, offset := range committedOffsets(t, name) {
			total += offset
		}
		equal(t, total, 400)
	})
}

func TestPlainLibrariesReadEachOthersRecordsInOrder(t *testing.T) {
	t.Parallel()
	name := createTopic(t, nil, testName(t), 1)
	check(t, saramaLibrary.produce(t, nil, name, numbers(0, 50)))
	check(t, franzLibrary.produce(t, nil, name, numbers(50, 100)))
	// Last, because its writer does not wait for acknowledgments.
	check(t, kafkaGoLibrary.produce(t, nil, name, numbers(100, 150)))
	forEachLibrary(t, func(t *testing.T, library library) {
		equal(t, library.consume(t, nil, name, testName(t), 150), numbers(0, 150))
	})
}

// So many that, with near certainty, each node coordinates one.
var listedGroups = numbers(0, 20)

func TestBeforeStop(t *testing.T) {
	var offsets kadm.Offsets
	offsets.AddOffset(createTopic(t, nil, testName(t), 1), 0, 0, -1)
	admin := kadm.NewClient(franzClient(t, nil))
	for _, group := range listedGroups {
		check(t, admin.CommitAllOffsets(t.Context(), group, offsets))
	}
	forEachLibrary(t, listsAllGroups)
}

// The libraries ask every broker in the metadata, and fail if one refuses the connection.
func TestAfterStop(t *testing.T) {
	forEachLibrary(t, listsAllGroups)
}

func listsAllGroups(t *testing.T, library library) {
	groups := library.listGroups(t)
	slices.Sort(groups)
	equal(t, groups, listedGroups)
}

var mechanisms = []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"}

func tlsConfig(t *testing.T) *tls.Config {
	authority, err := os.ReadFile(os.Getenv("AUTHORITY"))
	check(t, err)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	equal(t, config.RootCAs.AppendCertsFromPEM(authority), true)
	return config
}

// The user ann may access only the topics and groups whose names start with TestSecure.
func TestSecureUserHasOnlyItsPermissions(t *testing.T) {
	config, password := tlsConfig(t), os.Getenv("PASSWORD")
	admin := &login{config, "PLAIN", "admin", password}
	private := createTopic(t, admin, "private", 1)

	forEachLibrary(t, func(t *testing.T, library library) {
		for _, mechanism := range mechanisms {
			t.Run(mechanism, func(t *testing.T) {
				t.Parallel()
				name, values := createTopic(t, admin, testName(t), 1), numbers(0, 10)
				ann := &login{config, mechanism, "ann", password}
				failsWith(t, library.produce(t, ann, private, values), library.errDenied)
				check(t, library.produce(t, ann, name, values))
				equal(t, library.consume(t, ann, name, name, len(values)), values)
			})
		}
	})
}

// Each library has a user of its name, because repeated failures block a user for a while.
func TestSecureLoginNeedsThePassword(t *testing.T) {
	config := tlsConfig(t)
	forEachLibrary(t, func(t *testing.T, library library) {
		for _, mechanism := range mechanisms {
			wrong := &login{config, mechanism, library.name, "not the password"}
			failsWith(t, library.produce(t, wrong, "private", numbers(0, 1)), library.errPassword)
		}
	})
}

func failsWith(t *testing.T, found, expected error) {
	t.Helper()
	if !errors.Is(found, expected) {
		t.Fatalf("expected the error %q, found %v", expected, found)
	}
}
