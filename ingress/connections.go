package ingress

import (
	"github.com/holdfast-mq/holdfast/ingress/conn"
	"github.com/holdfast-mq/holdfast/ingress/link"
)

// ConnStatus returns the state of each account's client connection. It omits a Conn without conn.Conn's Status method.
func (s *Server) ConnStatus() map[string]conn.Status {
	out := make(map[string]conn.Status, len(s.accounts))
	for name, a := range s.accounts {
		if status, ok := a.connStatus(); ok {
			out[name] = status
		}
	}
	return out
}

func (a *account) connStatus() (conn.Status, bool) {
	c, ok := a.conn.(interface{ Status() conn.Status })
	if !ok {
		return conn.Status{}, false
	}
	return c.Status(), true
}

// LinkLosses counts the links of all accounts that were lost. It omits a Link without link.Link's Status method.
func (s *Server) LinkLosses() (losses uint64) {
	for _, a := range s.accounts {
		if l, ok := a.link.(interface{ Status() link.Status }); ok {
			losses += l.Status().Losses
		}
	}
	return losses
}
