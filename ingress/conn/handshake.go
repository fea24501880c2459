package conn

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
)

// refusedError is an -ERR of the server during the handshake.
type refusedError struct{ text string }

func (e *refusedError) Error() string { return "server refused the connection: " + e.text }

type serverInfo struct {
	MaxPayload int    `json:"max_payload"`
	ClientID   uint64 `json:"client_id"`
}

type connectInfo struct {
	Verbose      bool   `json:"verbose"`
	Pedantic     bool   `json:"pedantic"`
	User         string `json:"user,omitempty"`
	Password     string `json:"pass,omitempty"`
	Name         string `json:"name"`
	Lang         string `json:"lang"`
	Version      string `json:"version"`
	Protocol     int    `json:"protocol"`
	Headers      bool   `json:"headers"`
	NoResponders bool   `json:"no_responders"`
	Echo         bool   `json:"echo"`
}

func (c *Conn) handshake(nc net.Conn, r *bufio.Reader) error {
	line, err := c.readLine(r)
	if err != nil {
		return err
	}
	op, args := split(line)
	if string(op) != "INFO" {
		return fmt.Errorf("server began with %.40q, want INFO", line)
	}
	if err := c.info(args); err != nil {
		return err
	}
	hello, err := json.Marshal(connectInfo{ //nolint:gosec // the password is what a CONNECT is for
		User: c.cfg.User, Password: c.cfg.Password, Name: c.cfg.Name,
		Lang: "go", Version: "1", Protocol: 1, Headers: true, NoResponders: true, Echo: true,
	})
	if err != nil {
		return err
	}
	out := append([]byte("CONNECT "), hello...)
	out = append(out, "\r\nPING\r\n"...)
	if _, err := nc.Write(out); err != nil {
		return err
	}
	for {
		line, err := c.readLine(r)
		if err != nil {
			return err
		}
		switch op, args := split(line); string(op) {
		case "PONG":
			return nil
		case "PING":
			if _, err := nc.Write([]byte("PONG\r\n")); err != nil {
				return err
			}
		case "INFO":
			if err := c.info(args); err != nil {
				return err
			}
		case "-ERR":
			return &refusedError{string(args)}
		}
	}
}

func (c *Conn) info(args []byte) error {
	var in serverInfo
	if err := json.Unmarshal(args, &in); err != nil {
		return fmt.Errorf("INFO of the server: %w", err)
	}
	c.mu.Lock()
	if in.MaxPayload > 0 {
		c.st.max = in.MaxPayload
	}
	if in.ClientID != 0 {
		c.st.id = in.ClientID
	}
	c.mu.Unlock()
	return nil
}
