package verify

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// compared returns the report of replicas n1, n2 … with one letter for each checksum. A dash is a replica that failed.
func compared(checksums string) *Report {
	r := &Report{}
	for i, sum := range checksums {
		replica := ReplicaReport{Node: fmt.Sprint("n", i+1), Server: fmt.Sprint("n", i+1, "/x"), Checksum: string(sum)}
		if sum == '-' {
			replica.giveUp("it does not reply")
		}
		r.Replicas = append(r.Replicas, replica)
	}
	r.compare()
	return r
}

func TestOnlyAMajorityOfChecksumsIsEqual(t *testing.T) {
	t.Parallel()
	for checksums, want := range map[string]string{
		"aaa":   "equal: equal equal equal",
		"baa":   "differs: differs equal equal",
		"aa-":   "unverified: equal equal unverified",
		"a--":   "unverified: unverified unverified unverified",
		"ab-":   "differs: differs differs unverified",
		"aabb":  "differs: differs differs differs differs",
		"aab--": "differs: equal equal differs unverified unverified",
		"a":     "single: single",
		"-":     "unverified: unverified",
		"":      "unverified:",
	} {
		r := compared(checksums)
		got := r.Result + ":"
		for _, replica := range r.Replicas {
			got += " " + replica.Result
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", checksums, got, want)
		}
	}
}

func TestADifferenceLastsUntilItsReplicaIsEqual(t *testing.T) {
	t.Parallel()
	for history, want := range map[string]string{
		"aab":         "[n3] false",
		"aab aa-":     "[n3] false",
		"aab ---":     "[n3] false",
		"aab a-b":     "[n3] false",
		"aab aaa":     "[] false",
		"a-b":         "[n1 n3] true",
		"a-b ---":     "[n1 n3] true",
		"a-b --- aab": "[n3] false",
	} {
		var o Outcome
		for checksums := range strings.FieldsSeq(history) {
			o = o.after(compared(checksums), time.Time{})
		}
		if got := fmt.Sprint(o.nodes(), o.Undecided); got != want {
			t.Errorf("%q: got %s, want %s", history, got, want)
		}
	}
}

func TestAnIncompleteVerificationIsRepeatedSooner(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	began := time.Unix(1e9, 0)
	for _, c := range []struct {
		checksums string
		later     time.Duration
		due       bool
	}{
		{"aaa", day - 1, false},
		{"aaa", day, true},
		{"aaa", -day, true},
		{"aab", day - 1, false},
		{"aa-", day/retryShare - 1, false},
		{"aa-", day / retryShare, true},
	} {
		if got := (Outcome{}).after(compared(c.checksums), began).isDue(began.Add(c.later), day); got != c.due {
			t.Errorf("%+v: due is %t", c, got)
		}
	}
}
