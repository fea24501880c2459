package ingress

import (
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// UnreachableStreams returns a warning for each account that has streams, but no JetStream in this node's configuration.
func (s *Server) UnreachableStreams() (warnings []string) {
	const named = 5
	isLive := func(row *record.StreamRow) bool { return row.Phase == record.StreamLive }
	for _, account := range s.dir.Accounts() {
		if a := s.accounts.Get(account); a != nil && a.JetStream {
			continue
		}
		rows, total := s.dir.Page(account, isLive, 0, named)
		if total == 0 {
			continue
		}
		names := make([]string, len(rows))
		for i := range rows {
			names[i] = rows[i].Name
		}
		list := strings.Join(names, ", ")
		if total > len(rows) {
			list += fmt.Sprintf(" and %d more", total-len(rows))
		}
		remedy := `give that account "jetstream: enabled" and a user in --nats-config`
		if account == "$G" {
			remedy = "remove the accounts block from --nats-config (users can be listed under authorization)"
		}
		warnings = append(warnings, fmt.Sprintf("no client can reach the streams %s, because their account %s has no "+
			"JetStream; they are still stored: %s, and restart the nodes", list, account, remedy))
	}
	return warnings
}
