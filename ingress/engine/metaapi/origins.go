package metaapi

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A mirror or source is validated against its origins, and theirs. They may be in groups that this node lacks, and an
// engine cannot wait for other nodes, so they are fetched before a request is validated.

// keepOrigins is longer than a request can wait between the fetch and its validation.
const keepOrigins = time.Minute

// originCache holds the configurations of recently fetched origins. The zero value is empty.
type originCache struct {
	mu   sync.Mutex
	byID map[record.StreamID]fetchedOrigin
}

type fetchedOrigin struct {
	cfg *jsapi.StreamConfig
	at  time.Time
}

func (c *originCache) get(id record.StreamID) *jsapi.StreamConfig {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byID[id].cfg
}

func (c *originCache) put(fetched map[record.StreamID]fetchedOrigin) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, o := range c.byID {
		if _, newer := fetched[id]; !newer && time.Since(o.at) < keepOrigins {
			fetched[id] = o
		}
	}
	c.byID = fetched
}

// originNames returns the origins in this cluster that a configuration names.
func originNames(mirror *jsapi.StreamSource, sources []*jsapi.StreamSource) (names []string) {
	for _, o := range append([]*jsapi.StreamSource{mirror}, sources...) {
		if o != nil && o.External == nil {
			names = append(names, o.Name)
		}
	}
	return names
}

// requestedOrigins returns the origins that a create, update or restore names, if they have yet to be fetched.
func (s *Service) requestedOrigins(c *request.Call) []string {
	v := c.Req.Verb
	isOtherVerb := v != jsapi.VerbStreamCreate && v != jsapi.VerbStreamUpdate && v != jsapi.VerbStreamRestore
	if isOtherVerb ||
		c.OriginsFetched || !s.placed() {
		return nil
	}
	type origins struct {
		Mirror  *jsapi.StreamSource   `json:"mirror"`
		Sources []*jsapi.StreamSource `json:"sources"`
	}
	var body struct {
		origins
		Restored origins `json:"config"`
	}
	_ = json.Unmarshal(c.Msg.Data, &body) // validation reports a bad request
	return append(originNames(body.Mirror, body.Sources), originNames(body.Restored.Mirror, body.Restored.Sources)...)
}

// NeedsOrigins reports whether a call must pass Submit, which fetches its origins, before an engine can validate it.
func (s *Service) NeedsOrigins(c *request.Call) bool { return len(s.requestedOrigins(c)) > 0 }

// fetchOrigins reads the origins of a call from their leaders, for Rules.lookup.
func (s *Service) fetchOrigins(ctx context.Context, c *request.Call) error {
	names := s.requestedOrigins(c)
	if len(names) == 0 {
		return nil
	}
	_ = s.cfg.ReadIndex(ctx, 0) // an origin is often new; without a metadata leader, the directory is used as it is
	fetched, seen := make(map[record.StreamID]fetchedOrigin), make(map[string]bool)
	for len(names) > 0 {
		var rows []record.StreamRow
		for _, name := range names {
			if row, version := s.cfg.Dir.Row(c.Account.Name, name); version != 0 && !seen[name] {
				rows, seen[name] = append(rows, row), true
			}
		}
		streams, err := s.fetchStreams(ctx, rows)
		if err != nil {
			return err
		}
		names = nil
		for id, st := range streams {
			if v, err := s.view(st); err == nil {
				fetched[id] = fetchedOrigin{v.Config, time.Now()}
				names = append(names, originNames(v.Config.Mirror, v.Config.Sources)...)
			}
		}
	}
	s.cfg.Rules.origins.put(fetched)
	c.OriginsFetched = true
	return nil
}

// errOriginsUnknown is the reply if fetchOrigins fails.
func errOriginsUnknown() *jsapi.Error {
	return jsapi.WithText(jsapi.CodeClusterNotAvail, "the group of a mirrored or sourced stream has no leader; retry")
}
