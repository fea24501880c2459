package directory

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest/metatest"
	"github.com/holdfast-mq/holdfast/ingress/ingresstest/testseed"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestDirectoryReservations(t *testing.T) {
	t.Parallel()
	d := New(metatest.New())
	reserve := func(account, name string, subjects ...string) error {
		return d.Reserve(t.Context(), record.StreamRow{Account: account, Name: name, Subjects: subjects, Group: 1}, "")
	}
	for _, step := range []struct {
		account, name, subjects string
		want                    string
	}{
		{"A", "one", "a.*", ""},
		{"A", "one", "b", "stream name is taken"},
		{"A", "two", "a.b", "10065"},
		{"A", "two", "x a.>", "10065"},
		{"A", "two", "a.b.c", ""},
		{"B", "one", "a.b", ""},      // another account
		{"A/B", "one", "a.b", ""},    // whose name looks like a path
		{"A", "three", ">", "10065"}, // everything
	} {
		err := reserve(step.account, step.name, strings.Fields(step.subjects)...)
		unexpectedError := step.want == "" && err != nil
		wrongError := step.want != "" && (err == nil || !strings.Contains(err.Error(), step.want))
		if unexpectedError || wrongError {
			t.Errorf("%s/%s of %q: %v, want %q", step.account, step.name, step.subjects, err, step.want)
		}
	}
	var got []string
	for _, account := range []string{"A", "A/B", "B"} {
		for _, r := range d.Rows(account, func(*record.StreamRow) bool { return true }) {
			got = append(got, fmt.Sprintf("%s/%s %d %s", r.Account, r.Name, r.ID, r.Phase))
		}
	}
	want := []string{"A/one 1 creating", "A/two 2 creating", "A/B/one 4 creating", "B/one 3 creating"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("rows (-want +got):\n%s", diff)
	}
}

// TestDirectoryFollows: a follower reads what changed, not everything.
func TestDirectoryFollows(t *testing.T) {
	t.Parallel()
	fake := metatest.New()
	writer, reader := New(fake), New(fake)
	create := func(name string) record.StreamRow {
		t.Helper()
		row := record.StreamRow{Account: "A", Name: name, Subjects: []string{name}, Group: 1}
		if err := writer.Reserve(t.Context(), row, ""); err != nil {
			t.Fatal(err)
		}
		row, _ = writer.Row("A", name)
		return row
	}
	for i := range 300 {
		create(fmt.Sprint("s", i))
	}
	_, at, all := reader.Follow(0)
	if !all {
		t.Fatal("the first look is at everything")
	}
	fake.Set(func() { fake.Gets, fake.Scanned = 0, 0 })
	row := create("new")
	err := writer.Change(t.Context(), row, func(r *record.StreamRow) (*record.StreamRow, error) {
		r.Subjects = []string{"other"}
		return r, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	gone, _ := writer.Row("A", "s7")
	err = writer.Change(t.Context(), gone, func(*record.StreamRow) (*record.StreamRow, error) { return nil, nil })
	if err != nil {
		t.Fatal(err)
	}
	fake.Set(func() { fake.Gets, fake.Scanned = 0, 0 })
	changed, at, all := reader.Follow(at)
	if diff := cmp.Diff([]Key{{"A", "new"}, {"A", "s7"}}, changed); diff != "" || all {
		t.Fatalf("changed (-want +got), all %v:\n%s", all, diff)
	}
	if fake.Scanned != 0 || fake.Gets != 3 {
		t.Fatalf("%d rows scanned, %d read, want 3 read for 3 changes", fake.Scanned, fake.Gets)
	}
	if r, ok := reader.Cached(Key{"A", "new"}); !ok || r.Subjects[0] != "other" {
		t.Fatalf("new is %+v, %v", r, ok)
	}
	if _, ok := reader.Cached(Key{"A", "s7"}); ok {
		t.Fatal("s7 is still there")
	}
	if changed, _, all := reader.Follow(at); len(changed) != 0 || all {
		t.Fatalf("changed %v, all %v, want nothing", changed, all)
	}
	for i := range journalNames + 1 { // more than a journal holds
		create(fmt.Sprint("t", i))
	}
	if changed, _, all := reader.Follow(at); len(changed) != journalNames+1 || all {
		t.Fatalf("%d changed, all %v, want %d", len(changed), all, journalNames+1)
	}
}

func TestDirectoryForgetsOldChanges(t *testing.T) {
	t.Parallel()
	d := New(metatest.New())
	_, at, _ := d.Follow(0)
	a := &accountRows{rows: make(map[string]cachedRow)}
	for i := range maxChanges + 1 {
		d.note(Key{"A", fmt.Sprint(i)}, a, record.MetaRow{Version: 1, Value: []byte("{}")}, true)
	}
	if changed, next, all := d.Follow(at); !all || changed != nil || next != maxChanges+2 {
		t.Fatalf("%d changes, all %v, next %d: who is too far behind looks at everything", len(changed), all, next)
	}
	if len(d.mu.changes) > maxChanges {
		t.Fatalf("%d changes are kept, at most %d", len(d.mu.changes), maxChanges)
	}
}

func TestJournalIsBounded(t *testing.T) {
	t.Parallel()
	var j journal
	for i := range 1000 {
		j = j.with(fmt.Sprint(2*i), fmt.Sprint(2*i+1))
	}
	if j.Count != 2000 || len(j.Names) != journalNames || j.Names[journalNames-1] != "1999" {
		t.Fatalf("count %d, %d names, last %q", j.Count, len(j.Names), j.Names[len(j.Names)-1])
	}
	long := strings.Repeat("n", 255)
	for range 100 {
		j = j.with(long)
	}
	if size := len(jsapi.MustMarshal(j)); size > journalBytes+64 || len(j.Names) == 0 {
		t.Fatalf("a journal of %d names has %d bytes, at most about %d", len(j.Names), size, journalBytes)
	}
	if j := (journal{}).with(strings.Repeat("n", 2*journalBytes)); j.Count != 1 || len(j.Names) != 0 {
		t.Fatalf("a name that does not fit: %d names of %d", len(j.Names), j.Count)
	}
}

// TestManyReservationsAtOnce: they are written together, each is judged, and no id is
// given twice.
func TestManyReservationsAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, manyReservations)
}

func manyReservations(t *testing.T) {
	fake := metatest.New()
	a, b := New(fake), New(fake) // two nodes that write
	writes := 0
	gate := make(chan struct{})
	fake.Fail = func([]record.MetaWrite) error { writes++; return nil }
	fake.Gate = gate
	const each = 200
	errs := make([]error, 3*each)
	var wg sync.WaitGroup
	for i := range each {
		for k, d := range []*Directory{a, b, a} { // the third one of each name, or of its subject
			wg.Go(func() {
				row := record.StreamRow{Account: "A", Name: fmt.Sprint("s", k, ".", i), Group: 1}
				row.Subjects = []string{fmt.Sprint(k, ".", i)}
				if k == 2 && i%2 == 0 {
					row.Name = fmt.Sprint("s0.", i)
				} else if k == 2 {
					row.Subjects = []string{fmt.Sprint("*.", i)}
				}
				errs[3*i+k] = d.Reserve(t.Context(), row, "")
			})
		}
	}
	synctest.Wait()
	close(gate)
	wg.Wait()
	made, ids := 0, map[record.StreamID]bool{}
	for _, r := range New(fake).Rows("A", func(*record.StreamRow) bool { return true }) {
		made++
		if ids[r.ID] || r.ID == 0 {
			t.Errorf("id %d of %s", r.ID, r.Name)
		}
		ids[r.ID] = true
	}
	good := 0
	for i, err := range errs {
		switch {
		case err == nil:
			good++
		case errors.Is(err, ErrNameTaken), strings.Contains(err.Error(), "10065"):
		default:
			t.Errorf("reservation %d: %v", i, err)
		}
	}
	if good != made || made < 2*each-each/2 || made > 2*each {
		t.Errorf("%d rows, %d successes", made, good)
	}
	if writes > made/4 {
		t.Errorf("%d writes for %d rows: they are not written together", writes, made)
	}
}

// TestEditsThatEndEarly: one whose time is over takes nobody along, whether it waits or
// has to write.
func TestEditsThatEndEarly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, editsThatEndEarly)
}

func editsThatEndEarly(t *testing.T) {
	fake := metatest.New()
	d := New(fake)
	gate := make(chan struct{})
	fake.Gate = gate
	var wg sync.WaitGroup
	errs := make([]error, 20)
	var cancels []context.CancelFunc
	for i := range errs {
		ctx, cancel := context.WithCancel(t.Context())
		cancels = append(cancels, cancel)
		wg.Go(func() {
			row := record.StreamRow{Account: fmt.Sprint("A", i%3), Name: fmt.Sprint("s", i), Group: 1}
			errs[i] = d.Reserve(ctx, row, "")
		})
	}
	synctest.Wait()
	for i := 0; i < len(errs); i += 2 {
		cancels[i]()
	}
	synctest.Wait()
	close(gate)
	wg.Wait()
	for i, err := range errs {
		cancels[i]()
		if _, v := d.Row(fmt.Sprint("A", i%3), fmt.Sprint("s", i)); (v != 0) != (err == nil) && !errors.Is(err, context.Canceled) {
			t.Errorf("edit %d: %v, version %d", i, err, v)
		}
		if i%2 == 1 && err != nil && !errors.Is(err, context.Canceled) {
			t.Errorf("edit %d: %v", i, err)
		}
	}
	fake.Gate = nil
	if err := d.Reserve(t.Context(), record.StreamRow{Account: "A0", Name: "last", Group: 1}, ""); err != nil {
		t.Errorf("after all: %v", err)
	}
}

// TestEditsGoTogether: by account, each name once and in order, those that look around alone.
func TestEditsGoTogether(t *testing.T) {
	t.Parallel()
	queue := func(text string) (out []*edit) {
		for word := range strings.FieldsSeq(text) {
			alone := strings.HasSuffix(word, "!")
			account, name, _ := strings.Cut(strings.TrimSuffix(word, "!"), "/")
			out = append(out, &edit{row: record.StreamRow{Account: account, Name: name}, alone: alone})
		}
		return out
	}
	show := func(edits []*edit) string {
		var out []string
		for _, e := range edits {
			out = append(out, e.row.Account+"/"+e.row.Name)
		}
		return strings.Join(out, " ")
	}
	for _, tc := range [][3]string{
		{"A/a B/b A/c", "A/a A/c", "B/b"},
		{"A/a A/a A/b A/a", "A/a A/b", "A/a A/a"},
		{"A/a! A/b", "A/a", "A/b"},
		{"A/a A/b! A/b A/c", "A/a A/c", "A/b A/b"},
	} {
		batch, rest := together(queue(tc[0]))
		if show(batch) != tc[1] || show(rest) != tc[2] {
			t.Errorf("%s: together %s, later %s; want %s and %s", tc[0], show(batch), show(rest), tc[1], tc[2])
		}
	}
	partnered := queue("A/a A/b A/c")
	partnered[0].partner, partnered[1].partner, partnered[2].partner = "b", "a", "d"
	if batch, _ := together(partnered); !slices.Equal(batch, []*edit{partnered[0], partnered[2]}) {
		t.Errorf("together %s, want all but the partner of the first", show(batch))
	}
	batch, rest := together(queue(strings.Repeat("A/a ", 1)))
	if len(batch) != 1 || len(rest) != 0 {
		t.Error("one alone")
	}
	many := make([]*edit, 2*maxEdits)
	for i := range many {
		many[i] = &edit{row: record.StreamRow{Account: "A", Name: fmt.Sprint(i)}}
	}
	if batch, _ := together(many); len(batch) != maxEdits {
		t.Errorf("%d together, at most %d", len(batch), maxEdits)
	}
	for i := range many {
		many[i].row.Name = fmt.Sprint(i, strings.Repeat("n", maxEditNames/2))
	}
	if batch, _ := together(many); len(batch) != 1 {
		t.Errorf("%d with long names", len(batch))
	}
}

// TestPages: live ones in order of name whatever the order of creation, after removals too.
func TestPages(t *testing.T) {
	t.Parallel()
	d := New(metatest.New())
	create := func(name string) {
		t.Helper()
		row := record.StreamRow{Account: "A", Name: name, Subjects: []string{name}, Group: 1}
		if err := d.Reserve(t.Context(), row, ""); err != nil {
			t.Fatal(err)
		}
		d.Page("A", nil, 0, 1)
	}
	change := func(name string, f func(*record.StreamRow) (*record.StreamRow, error)) {
		t.Helper()
		row, _ := d.Row("A", name)
		if err := d.Change(t.Context(), row, f); err != nil {
			t.Fatal(err)
		}
	}
	live := func(name string) {
		t.Helper()
		change(name, func(r *record.StreamRow) (*record.StreamRow, error) {
			next := *r
			next.Phase = record.StreamLive
			return &next, nil
		})
	}
	names := func(offset, limit int, keep func(*record.StreamRow) bool) string {
		rows, total := d.Page("A", keep, offset, limit)
		out := fmt.Sprint(total)
		for _, r := range rows {
			out += " " + r.Name
		}
		return out
	}
	every := func(*record.StreamRow) bool { return true }
	check := func(offset, limit int, want string) {
		t.Helper()
		for _, keep := range []func(*record.StreamRow) bool{nil, every} {
			if got := names(offset, limit, keep); got != want {
				t.Errorf("from %d: %q, want %q (all: %v)", offset, got, want, keep == nil)
			}
		}
	}
	for _, name := range []string{"d", "b", "e", "a", "c"} {
		create(name)
	}
	check(0, 9, "0")
	for _, name := range []string{"d", "b", "e", "a"} {
		live(name)
	}
	check(0, 9, "4 a b d e")
	check(1, 2, "4 b d")
	live("c")
	check(0, 2, "5 a b")
	check(2, 2, "5 c d")
	check(4, 2, "5 e")
	check(5, 2, "5")
	check(9, 2, "5")
	change("c", func(*record.StreamRow) (*record.StreamRow, error) { return nil, nil })
	check(1, 2, "4 b d")
	create("c")
	check(0, 9, "4 a b d e")
	live("c")
	check(0, 9, "5 a b c d e")
	if got := names(0, 9, func(r *record.StreamRow) bool { return r.Name > "c" }); got != "2 d e" {
		t.Errorf("some: %q", got)
	}
	if rows, total := d.Page("none", nil, 0, 9); len(rows) != 0 || total != 0 {
		t.Errorf("of no account: %v, %d", rows, total)
	}
}

// TestDirectoryAgainstTheRows follows random changes and compares with a fresh look.
func TestDirectoryAgainstTheRows(t *testing.T) {
	t.Parallel()
	seed := testseed.Pick(t)
	rng := rand.New(rand.NewPCG(seed, 5))
	fake := metatest.New()
	writer, reader := New(fake), New(fake)
	mine := map[Key]record.StreamID{}
	at := 0
	for step := range 600 {
		account, name := string(rune('A'+rng.IntN(2))), fmt.Sprint("s", rng.IntN(30))
		if row, v := writer.Row(account, name); v == 0 {
			_ = writer.Reserve(context.Background(), record.StreamRow{Account: account, Name: name, Group: uint32(1 + rng.IntN(3))}, "")
		} else {
			_ = writer.Change(context.Background(), row, func(r *record.StreamRow) (*record.StreamRow, error) {
				if rng.IntN(2) == 0 {
					return nil, nil
				}
				r.Phase = record.StreamLive
				return r, nil
			})
		}
		if rng.IntN(5) != 0 {
			continue
		}
		changed, next, all := reader.Follow(at)
		at = next
		if all {
			clear(mine)
			for _, r := range reader.Rows("", func(*record.StreamRow) bool { return true }) {
				mine[Key{r.Account, r.Name}] = r.ID
			}
		}
		for _, key := range changed {
			delete(mine, key)
			if r, ok := reader.Cached(key); ok {
				mine[key] = r.ID
			}
		}
		want := map[Key]record.StreamID{}
		groups := map[uint32]int{}
		for _, r := range New(fake).Rows("", func(*record.StreamRow) bool { return true }) {
			want[Key{r.Account, r.Name}] = r.ID
			groups[r.Group]++
		}
		if diff := cmp.Diff(want, mine); diff != "" {
			t.Fatalf("seed %d step %d (-want +got):\n%s", seed, step, diff)
		}
		least := slices.Min([]int{groups[1], groups[2], groups[3]})
		g, release := reader.Claim(Key{"other", "new"}, nil, []uint32{1, 2, 3})
		if release(false); groups[g] != least {
			t.Fatalf("seed %d step %d: group %d has %d streams, the fewest is %d", seed, step, g, groups[g], least)
		}
	}
}

func TestPartnersReservedAtOnceShareAGroup(t *testing.T) {
	t.Parallel()
	d := New(metatest.New())
	var wg sync.WaitGroup
	for i := range 16 {
		name, partner := fmt.Sprint("S", i), fmt.Sprint("S", i^1)
		wg.Go(func() {
			if err := d.Reserve(t.Context(), record.StreamRow{Account: "A", Name: name, Group: uint32(i + 1)}, partner); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	for i := 0; i < 16; i += 2 {
		a, _ := d.Row("A", fmt.Sprint("S", i))
		b, _ := d.Row("A", fmt.Sprint("S", i+1))
		if a.Group != b.Group || int(a.Group-1)/2 != i/2 {
			t.Errorf("%s is in group %d, and %s in %d", a.Name, a.Group, b.Name, b.Group)
		}
	}
}

func TestConcurrentCreatesSpreadAndPartnersFollow(t *testing.T) {
	t.Parallel()
	d, groups := New(metatest.New()), []uint32{1, 2, 3}
	claim := func(name string, partners ...string) (uint32, func(bool)) {
		return d.Claim(Key{"A", name}, partners, groups)
	}
	var got []uint32
	for i := range 6 {
		group, release := claim(fmt.Sprint("Q", i), fmt.Sprint("DEAD", i), fmt.Sprint("HISTORY", i))
		got = append(got, group)
		if i%2 == 0 { // the others are still in progress
			if err := d.Reserve(t.Context(), record.StreamRow{Account: "A", Name: fmt.Sprint("Q", i), Group: group}, ""); err != nil {
				t.Fatal(err)
			}
			release(true)
		}
	}
	for _, i := range []int{1, 2} {
		group, _ := claim(fmt.Sprint("DEAD", i), fmt.Sprint("Q", i))
		got = append(got, group)
	}
	for i := range 2 {
		group, release := claim(fmt.Sprint("REJECTED", i), fmt.Sprint("UNUSED", i))
		release(false)
		got = append(got, group)
	}
	if want := []uint32{1, 2, 3, 1, 2, 3, 2, 3, 1, 1}; !slices.Equal(got, want) {
		t.Errorf("the groups are %v, want %v", got, want)
	}
}
