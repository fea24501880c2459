package request

import (
	"encoding/json"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// directError replies to a direct get with the status that stands for an API error.
func (c *Call) directError(body []byte) {
	var r jsapi.Response
	_ = json.Unmarshal(body, &r) // it is this package's own encoding
	switch e := r.Error; e.ErrCode {
	case jsapi.CodeStreamNotFound, jsapi.CodeNotEnabledForAccount:
		c.Account.NoResponders(c.Msg.Subject, c.Msg.Reply)
	case jsapi.CodeStreamTooManyRequests:
		c.Account.Send(c.Msg.Reply, jsapi.AppendStatus(nil, jsapi.StatusTooManyRequests), nil)
	default:
		c.Account.Send(c.Msg.Reply, jsapi.AppendStatus(nil, jsapi.StatusError(e.Description)), nil)
	}
}

// DirectClient is a direct get as a direct.Client.
type DirectClient Call

// DirectClient converts a call without an allocation. The result holds the call in h when its term ends.
func (h *Holder) DirectClient(c *Call) *DirectClient {
	c.holder = h
	return (*DirectClient)(c)
}

// Send implements direct.Client.
func (c *DirectClient) Send(header, body []byte) error {
	err := c.Account.Link.Send(&ports.Outgoing{Subject: c.Msg.Reply, Header: header, Body: body, Fenced: true})
	c.Account.NoteDelivery()
	return err
}

// Receiver implements direct.Client. For a request that came through a service import, the server names the requester
// in a header.
func (c *DirectClient) Receiver() (account, inbox string) {
	if c.origin == nil && strings.HasPrefix(c.Msg.Reply, "_R_.") {
		c.origin = new(requester)
		info, _ := jsapi.HeaderGet(c.Msg.Header, jsapi.HdrRequestInfo)
		_ = json.Unmarshal(info, c.origin) // without it, the replies are paced by the window alone
	}
	if c.origin != nil && c.origin.Reply != "" {
		return c.origin.Account, c.origin.Reply
	}
	return c.Account.Name, c.Msg.Reply
}

// requester is the part of Nats-Request-Info that says where replies go.
type requester struct {
	Account string `json:"acc"`
	Reply   string `json:"reply"`
}

// NoResponders implements direct.Client.
func (c *DirectClient) NoResponders() { c.Account.NoResponders(c.Msg.Subject, c.Msg.Reply) }

// Hold implements direct.Client.
func (c *DirectClient) Hold() { c.holder.Hold((*Call)(c)) }
