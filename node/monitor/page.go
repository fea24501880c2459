package monitor

import (
	"bytes"
	"context"
	"encoding/gob"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/engine"
)

// A page shares its connection with Raft, so it is kept small. It holds at least one stream.
const (
	pageStreams = 2048
	pageBytes   = 4 << 20
)

// Serve replies to the Call of another node.
func (s *Source) Serve(ctx context.Context, group uint32, request []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	var q engine.ReportQuery
	if err := gob.NewDecoder(bytes.NewReader(request)).Decode(&q); err != nil {
		return nil, fmt.Errorf("decoding a report query: %w", err)
	}
	q.Limit = pageStreams
	page, err := s.Local.Report(ctx, group, q)
	if err != nil {
		return nil, err
	}
	size := 0
	for i := range page.Streams {
		if size > pageBytes {
			page.Streams, page.Next = page.Streams[:i], page.Streams[i-1].StreamName
			break
		}
		size += estimateSize(&page.Streams[i])
	}
	return encodePage(page)
}

// estimateSize returns roughly how many bytes a stream takes in a page.
func estimateSize(s *engine.StreamReport) int {
	const fixed = 256
	size := fixed + textSize(s.Config.Description, s.Config.Subjects, s.Config.Metadata)
	for i := range s.Consumers {
		cfg := s.Consumers[i].Config
		size += fixed + textSize(cfg.Description, cfg.FilterSubjects, cfg.Metadata)
	}
	return size
}

func textSize(description string, subjects []string, metadata map[string]string) int {
	size := len(description)
	for _, subject := range subjects {
		size += len(subject)
	}
	for key, value := range metadata {
		size += len(key) + len(value)
	}
	return size
}

func (s *Source) fetchPage(
	ctx context.Context, node string, group uint32, q engine.ReportQuery,
) (*engine.GroupReport, error) {
	request, err := encodePage(q)
	if err != nil {
		return nil, err
	}
	reply, err := s.Call(ctx, node, group, request)
	if err != nil {
		return nil, err
	}
	page := new(engine.GroupReport)
	if err := gob.NewDecoder(bytes.NewReader(reply)).Decode(page); err != nil {
		return nil, fmt.Errorf("decoding the report: %w", err)
	}
	return page, nil
}

func encodePage(v any) ([]byte, error) {
	var b bytes.Buffer
	err := gob.NewEncoder(&b).Encode(v)
	return b.Bytes(), err
}
