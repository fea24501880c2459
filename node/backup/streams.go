package backup

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// readStreams lists the streams of a stream group's checkpoint, including those that it is receiving.
func readStreams(s *storage.Store) ([]streamCopy, error) {
	moving, err := readMoveMarker(s)
	if err != nil {
		return nil, err
	}
	var streams []streamCopy
	var invalid error
	err = s.Streams(func(row record.StoredStream) bool {
		if moving[row.ID] && row.Description == nil { // the restore of a queue is adding messages to it
			return true
		}
		stream, err := describeStream(&row)
		if err != nil {
			invalid = fmt.Errorf("stream %d: %w", row.ID, err)
			return false
		}
		if moving[row.ID] {
			stream.State = copyFrozen
			delete(moving, row.ID)
		}
		streams = append(streams, stream)
		return true
	})
	for id := range moving { // a move sends the rows that make a store list a stream last
		streams = append(streams, streamCopy{Row: record.StreamRow{ID: id}, State: copyPartial})
	}
	return streams, errors.Join(err, invalid)
}

func describeStream(row *record.StoredStream) (streamCopy, error) {
	d, err := plan.ParseStreamDescription(row.Description)
	if err != nil {
		return streamCopy{}, err
	}
	s := streamCopy{Messages: row.State.Messages, Row: record.StreamRow{
		ID: row.ID, Account: d.Account, Name: d.Config.Name, Subjects: d.Config.Subjects, Phase: record.StreamLive,
	}}
	if d.Import.Open() && d.Import.Source == jsapi.RestoreSource {
		s.Row.Phase = record.StreamDeleting // half of a stream restore, which the new cluster removes
	}
	if origin := d.Config.Mirror; origin != nil {
		s.Row.Mirror, s.Row.MirrorDirect = origin.Name, d.Config.MirrorDirect
	}
	for _, key := range []string{jsapi.MetaDeadLetter, jsapi.MetaHistory} {
		if name := d.Config.Metadata[key]; name != "" {
			s.Partners = append(s.Partners, name)
		}
	}
	return s, nil
}

// readMoveMarker returns the streams that a group is receiving or has sealed.
func readMoveMarker(s *storage.Store) (map[record.StreamID]bool, error) {
	var marker struct {
		Streams []struct {
			ID record.StreamID `json:"id"`
		} `json:"streams"`
	}
	var invalid error
	err := s.Sweeps(func(row record.SweepRow) bool {
		if row.Stream == 0 && row.Kind == plan.SweepMove {
			invalid = json.Unmarshal(row.Cursor, &marker)
		}
		return row.Stream == 0
	})
	if err := errors.Join(err, invalid); err != nil {
		return nil, fmt.Errorf("the marker of a stream move: %w", err)
	}
	moving := make(map[record.StreamID]bool)
	for _, stream := range marker.Streams {
		moving[stream.ID] = true
	}
	return moving, nil
}
