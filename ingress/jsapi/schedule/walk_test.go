package schedule

import (
	"archive/zip"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// allZones returns the zones of the Go distribution's database, which is the one that this package embeds.
func allZones(t *testing.T) (zones []*time.Location) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	database, err := zip.OpenReader(filepath.Join(strings.TrimSpace(string(root)), "lib", "time", "zoneinfo.zip"))
	if err != nil {
		t.Fatal(err)
	}
	defer database.Close()
	for _, file := range database.File {
		zone, err := Zone([]byte(file.Name))
		if err != nil {
			t.Fatalf("%s: %v", file.Name, err)
		}
		zones = append(zones, zone)
	}
	if len(zones) < 400 {
		t.Fatalf("found only %d zones", len(zones))
	}
	return zones
}

// reading is what a local clock shows, in minutes since 1970.
type reading int64

func (r reading) minute() int           { return int(r % 60) }
func (r reading) hour() int             { return int(r / 60 % 24) }
func (r reading) weekday() time.Weekday { return time.Weekday((r/(24*60) + 4) % 7) }

// model is a pattern with an independent test for the readings that it matches.
type model struct {
	pattern   string
	timeOfDay bool
	matches   func(reading) bool
}

func models() []model {
	daily := func(pattern string, hour, minute int) model {
		return model{pattern, true, func(r reading) bool { return r.minute() == minute && r.hour() == hour }}
	}
	all := []model{
		daily("@daily", 0, 0), daily("0 30 0 * * *", 0, 30), daily("0 30 1 * * *", 1, 30), daily("0 0 2 * * *", 2, 0),
		daily("0 15 2 * * *", 2, 15), daily("0 0 3 * * *", 3, 0), daily("0 0 8 * * *", 8, 0), daily("0 59 23 * * *", 23, 59),
		{"0 0,30 1-3 * * *", true, func(r reading) bool { return r.minute()%30 == 0 && r.hour() >= 1 && r.hour() <= 3 }},
		{"@hourly", false, func(r reading) bool { return r.minute() == 0 }},
		{"0 */20 2 * * *", false, func(r reading) bool { return r.minute()%20 == 0 && r.hour() == 2 }},
		{"@weekly", true, func(r reading) bool { return r.minute() == 0 && r.hour() == 0 && r.weekday() == time.Sunday }},
	}
	for day := range time.Saturday + 1 {
		all = append(all, model{"0 0 9 * * " + day.String()[:3], true, func(r reading) bool {
			return r.minute() == 0 && r.hour() == 9 && r.weekday() == day
		}})
	}
	return all
}

// firings watches a clock, and returns the indexes of the minutes in which the model fires.
func (m model) firings(d Dialect, clock []reading) (minutes []int) {
	latest := clock[0]
	for i := 1; i < len(clock); i++ {
		fires := m.matches(clock[i])
		if d == Jobs && m.timeOfDay { // every reading up to the clock's is handled once
			for fires = false; latest < clock[i]; latest++ {
				fires = fires || m.matches(latest+1)
			}
		}
		if fires {
			minutes = append(minutes, i)
		}
	}
	return minutes
}

func compareWithModels(t *testing.T, zone *time.Location, from, until time.Time) {
	clock := make([]reading, until.Sub(from)/time.Minute)
	instant := func(i int) time.Time { return from.Add(time.Duration(i) * time.Minute).In(zone) }
	for i := range clock {
		_, offset := instant(i).Zone()
		clock[i] = reading((instant(i).Unix() + int64(offset)) / 60)
	}
	for _, m := range models() {
		for _, d := range []Dialect{JetStream, Jobs} {
			p, err := d.Parse(m.pattern, zone)
			if err != nil {
				t.Fatal(err)
			}
			last := 0
			for _, i := range m.firings(d, clock) {
				want := instant(i)
				// From the previous firing, from in between, and from the last moment.
				for _, after := range []time.Time{instant(last), instant((last + i) / 2), want.Add(-1)} {
					if got := p.First(after.UnixNano()); got != want.UnixNano() {
						t.Fatalf("%q in %v, dialect %d, after %v: fires at %v, want %v", m.pattern, zone, d, after, time.Unix(0, got).In(zone), want)
					}
				}
				last = i
			}
			if got, end := p.First(instant(last).UnixNano()), instant(len(clock)); got < end.UnixNano() {
				t.Fatalf("%q in %v, dialect %d: extra firing at %v", m.pattern, zone, d, time.Unix(0, got).In(zone))
			}
		}
	}
}

// offsetChanges returns the instants at which a zone changes its offset, and a text that is the same for all zones whose
// clocks agree throughout.
func offsetChanges(zone *time.Location, from, until time.Time) (changes []time.Time, clock string) {
	clock = fmt.Sprint(from, offsetAt(from.In(zone)))
	for day := from; day.Before(until); day = day.AddDate(0, 0, 1) {
		if after := offsetAt(day.AddDate(0, 0, 1).In(zone)); after != offsetAt(day.In(zone)) {
			_, change := day.In(zone).ZoneBounds()
			changes, clock = append(changes, change.UTC()), fmt.Sprint(clock, change.Unix(), after)
		}
	}
	return changes, clock
}

// Of zones whose clocks agree, one is checked: for whole years with SOAK=1, otherwise around each change of its offset.
// 2040 is a leap year, and beyond the changes that most zones list.
func TestCronAgreesWithAMinuteByMinuteModelInEveryZone(t *testing.T) {
	t.Parallel()
	const margin = 3 * 24 * time.Hour
	seen := make(map[string]bool)
	for _, zone := range allZones(t) {
		for _, year := range []int{2027, 2040} {
			from := time.Date(year, 1, 8, 12, 0, 0, 0, time.UTC)
			until := from.AddDate(1, 0, 0)
			changes, clock := offsetChanges(zone, from, until)
			if seen[clock] {
				continue
			}
			seen[clock] = true
			if os.Getenv("SOAK") != "" {
				compareWithModels(t, zone, from, until)
				continue
			}
			for _, change := range append(changes, time.Date(year+1, 1, 1, 0, 0, 0, 0, time.UTC)) {
				compareWithModels(t, zone, change.Add(-margin), change.Add(margin))
			}
		}
	}
}

func offsetAt(t time.Time) int {
	_, seconds := t.Zone()
	return seconds
}
