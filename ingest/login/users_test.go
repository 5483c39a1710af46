package login

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/metadata/memory"
)

type (
	upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion
	deletions  = []kmsg.AlterUserSCRAMCredentialsRequestDeletion
)

func TestUsersComeChangeAndGo(t *testing.T) {
	r := newRig(t)
	admin := r.dial(t, withPassword("", alice, password)[0])
	set := func(name string, mechanism int8, iterations int32, password string) upsertions {
		salt, salted, err := SaltPassword("SCRAM-SHA-512", password, int(iterations))
		must(t, err)
		return upsertions{{Name: name, Mechanism: mechanism, Iterations: iterations, Salt: salt, SaltedPassword: salted}}
	}
	for i, step := range []struct {
		up     upsertions
		down   deletions
		result error
		fits   string // bob's password afterwards
	}{
		{up: set("bob", 2, 4096, "one"), fits: "one"},
		{up: set("", 2, 4096, "two"), result: kerr.UnacceptableCredential, fits: "one"},
		{up: set("bob", 2, 4095, "two"), result: kerr.UnacceptableCredential, fits: "one"},
		{up: set("bob", 2, 16385, "two"), result: kerr.UnacceptableCredential, fits: "one"},
		{up: set("bob", 3, 4096, "two"), result: kerr.UnsupportedSaslMechanism, fits: "one"},
		{up: set("bob", 2, 4096, "two"), down: deletions{{Name: "bob", Mechanism: 2}}, result: kerr.DuplicateResource, fits: "one"},
		{down: deletions{{Name: "bob", Mechanism: 1}}, result: kerr.ResourceNotFound, fits: "one"},
		{up: set("bob", 2, 5000, "two"), fits: "two"},
		{down: deletions{{Name: "bob", Mechanism: 2}}},
	} {
		results := wiretest.Ask[*kmsg.AlterUserSCRAMCredentialsResponse](admin, &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: step.up, Deletions: step.down}).Results
		if len(results) != 1 || !errors.Is(kerr.ErrorForCode(results[0].ErrorCode), step.result) {
			t.Fatalf("step %d: expected %v, found %+v", i, step.result, results)
		}
		for _, tried := range []string{"one", "two"} {
			for _, m := range withPassword("", "bob", tried) {
				if _, err := logIn(wiretest.Dial(t, r.addr), m, 2); (err == nil) != (tried == step.fits && m.Name() != "SCRAM-SHA-256") {
					t.Errorf("step %d: %s with %q: %v", i, m.Name(), tried, err)
				}
			}
		}
		listed := wiretest.Ask[*kmsg.DescribeUserSCRAMCredentialsResponse](admin, &kmsg.DescribeUserSCRAMCredentialsRequest{}).Results
		if strings.Contains(fmt.Sprint(listed), "{bob ") != (step.fits != "") {
			t.Errorf("step %d: listed are %+v", i, listed)
		}
	}
}

func TestADeletedFirstAdminStaysAway(t *testing.T) {
	r := newRig(t)
	must(t, users{r.rows}.update(t.Context(), userRows, alice, func(row map[string]string) error { clear(row); return nil }))
	for _, name := range []string{alice, "rescue"} {
		made, err := EnsureFirstAdmin(t.Context(), r.rows, name, func() (string, error) { return password, nil })
		if want := name != alice; err != nil || made != want || r.AnyUser() != want {
			t.Errorf("%s: made: %v, %v", name, made, err)
		}
	}
}

func TestUsersComeBackFromTheBucket(t *testing.T) {
	r, store := newRig(t), memory.New()
	cut, err := metadata.ReadArchived(t.Context(), r.rows.store)
	must(t, err)
	_, err = metadata.FoundRestored(t.Context(), store, metadata.RestoredRows(cut.Rows, metadata.ClusterInfo{ID: "c"}, nil, nil), nil)
	must(t, err)
	_, err = New(Options{Rows: newRows(t, store), Logger: r.o.Logger}).Password(t.Context(), "", alice, password)
	must(t, err)
}
