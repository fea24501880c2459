package move

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// MaxStreams is the most streams of one move.
	MaxStreams = 64
	// maxPickedBytes is the size from which a move takes no further unit, because an abort loses all progress.
	maxPickedBytes = 1 << 30
	// maxSubjectBytes keeps the directory rows of a move within one write of group 0.
	maxSubjectBytes = 512 << 10
	// minGain is the share by which a unit that is far larger than a request must lower the larger load.
	minGain = 0.05
)

// A unit is streams that must share a group.
type unit struct {
	account string
	name    string // of the job queue, which need not exist, or of the only stream
	rows    []record.StreamRow
	load    record.Load
	moved   int64 // when one of its streams moved last
	stays   error // why it cannot move now, or nil
}

// unitName returns the name of a stream's unit. The settings that it reads cannot change.
func unitName(stream string, cfg *jsapi.StreamConfig) string {
	if cfg == nil {
		return stream
	}
	return cmp.Or(cfg.DeadLetterFor(), cfg.HistoryFor(), stream)
}

// readConfig returns the configuration of a stream of this group, or nil if it has been deleted.
func (m *Mover) readConfig(row *record.StreamRow) (*jsapi.StreamConfig, error) {
	if row.Phase == record.StreamCreating && row.Request != nil {
		cfg := new(jsapi.StreamConfig)
		return cfg, json.Unmarshal(row.Request.Body, cfg)
	}
	stored, err := m.cfg.Store.Stream(row.ID)
	if errors.Is(err, record.ErrNotFound) {
		return nil, nil //nolint:nilnil // see above
	}
	if err != nil {
		return nil, err
	}
	d, err := plan.ParseStreamDescription(stored.Description)
	if err != nil {
		return nil, err
	}
	return d.Config, nil
}

// readUnits returns the units of this group, by account and name.
func (m *Mover) readUnits() ([]*unit, error) {
	// The directory comes first: a stream that it shows as live is stored.
	rows := m.cfg.Dir.Rows("", func(r *record.StreamRow) bool { return r.Group == m.cfg.Group })
	special, err := m.readSpecial()
	if err != nil {
		return nil, err
	}
	loads := make(map[record.StreamID]record.Load)
	for _, l := range m.cfg.Leader.Quota.StreamLoads(m.cfg.Group) {
		loads[l.ID] = record.Load{Bytes: l.Bytes, Rate: l.Rate}
	}
	var units []*unit
	byName := make(map[[2]string]*unit)
	for i := range rows {
		row, d := &rows[i], special[rows[i].ID]
		if row.Phase == record.StreamCreating {
			d.Config, _ = m.readConfig(row) // the engine deletes a reservation that it cannot read
		}
		key := [2]string{row.Account, unitName(row.Name, d.Config)}
		if byName[key] == nil {
			byName[key] = &unit{account: key[0], name: key[1]}
			units = append(units, byName[key])
		}
		byName[key].add(row, loads[row.ID], d.Import)
	}
	slices.SortFunc(units, func(a, b *unit) int {
		return cmp.Or(cmp.Compare(a.account, b.account), cmp.Compare(a.name, b.name))
	})
	return units, nil
}

// readSpecial returns the descriptions of the streams that may have a partner or an import. It decodes no others.
func (m *Mover) readSpecial() (map[record.StreamID]plan.StreamDescription, error) {
	special := make(map[record.StreamID]plan.StreamDescription)
	var invalid error
	err := m.cfg.Store.Streams(func(row record.StoredStream) bool {
		has := func(key string) bool { return bytes.Contains(row.Description, []byte(`"`+key+`":`)) }
		if !has(jsapi.MetaDeadLetterFor) && !has(jsapi.MetaHistoryFor) && !has("import") {
			return true
		}
		d, err := plan.ParseStreamDescription(row.Description)
		invalid = cmp.Or(invalid, err)
		if err == nil {
			special[row.ID] = *d
		}
		return true
	})
	return special, cmp.Or(err, invalid)
}

func (u *unit) add(row *record.StreamRow, load record.Load, imported *jsapi.ImportState) {
	u.rows, u.moved = append(u.rows, *row), max(u.moved, row.Moved)
	u.load.Bytes += load.Bytes
	u.load.Rate += load.Rate
	switch {
	case row.Phase != record.StreamLive || row.Request != nil:
		u.stays = fmt.Errorf("stream %q is being created, restored, updated or deleted; retry when that has ended", row.Name)
	case imported.Open():
		u.stays = fmt.Errorf("stream %q is being imported; finish the import first", row.Name)
	}
}

// selection is the units of one move.
type selection struct {
	units    []*unit
	streams  int
	subjects int // bytes
	load     record.Load
	maxBytes uint64 // 0 = no limit
}

// add takes a unit if the move has room for it.
func (s *selection) add(u *unit) bool {
	subjects := 0
	for i := range u.rows {
		for _, subject := range u.rows[i].Subjects {
			subjects += len(subject) + len(`"",`)
		}
	}
	exceedsBytes := s.maxBytes > 0 && s.load.Bytes+u.load.Bytes > s.maxBytes
	needsOwnMove := len(s.units) > 0 && (u.account != s.units[0].account || s.subjects+subjects > maxSubjectBytes)
	if s.streams+len(u.rows) > MaxStreams || exceedsBytes ||
		needsOwnMove {
		return false
	}
	s.units, s.streams, s.subjects = append(s.units, u), s.streams+len(u.rows), s.subjects+subjects
	s.load.Bytes += u.load.Bytes
	s.load.Rate += u.load.Rate
	return true
}

// pick selects the units for a request. The selection is empty if none qualifies.
func pick(units []*unit, req *record.MoveRequest, now int64) (s selection, err error) {
	switch {
	case len(req.Streams) > 0:
		return pickNamed(units, req)
	case !req.Empty:
		return pickToShed(units, req, now), nil
	}
	for _, u := range units {
		if u.stays != nil {
			err = u.stays
		} else if s.load.Bytes < maxPickedBytes {
			s.add(u)
		}
	}
	if len(s.units) > 0 {
		return s, nil
	}
	return s, err
}

func pickNamed(units []*unit, req *record.MoveRequest) (s selection, err error) {
	for _, name := range req.Streams {
		i := slices.IndexFunc(units, func(u *unit) bool {
			return u.account == req.Account &&
				slices.ContainsFunc(u.rows, func(r record.StreamRow) bool { return r.Name == name })
		})
		switch {
		case i < 0:
			return s, fmt.Errorf("group %d has no stream %q of account %q", req.From, name, req.Account)
		case units[i].stays != nil:
			return s, units[i].stays
		case !slices.Contains(s.units, units[i]) && !s.add(units[i]):
			return s, fmt.Errorf("a move takes at most %d streams, dead-letter and history streams included, "+
				"and %d KiB of subjects; name fewer", MaxStreams, maxSubjectBytes>>10)
		}
	}
	return s, nil
}

// pickToShed selects units, the largest first, that bring the moved load closer to the request. If all are too large for
// that, it takes the smallest one, provided that the move is worth its cost.
func pickToShed(units []*unit, req *record.MoveRequest, now int64) (s selection) {
	s.maxBytes = req.MaxBytes
	measure := func(l record.Load) float64 { return l.Rate }
	if req.Shed.Bytes > 0 {
		measure = func(l record.Load) float64 { return float64(l.Bytes) }
	}
	var source float64
	var candidates []*unit
	for _, u := range units {
		source += measure(u.load)
		if u.stays == nil && measure(u.load) > 0 && (u.moved == 0 || now-u.moved >= req.Rest) {
			candidates = append(candidates, u)
		}
	}
	slices.SortStableFunc(candidates, func(a, b *unit) int { return cmp.Compare(measure(b.load), measure(a.load)) })
	wanted, target := measure(req.Shed), measure(req.Target)
	for _, u := range candidates {
		size, taken := measure(u.load), measure(s.load)
		if size/2 <= wanted-taken && target+taken+size < source-taken && s.load.Bytes < maxPickedBytes {
			s.add(u)
		}
	}
	if n := len(candidates); n > 0 && len(s.units) == 0 && wanted > 0 {
		if size := measure(candidates[n-1].load); max(target+size, source-size) <= (1-minGain)*source {
			s.add(candidates[n-1])
		}
	}
	return s
}
