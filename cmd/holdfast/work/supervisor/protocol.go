package supervisor

import (
	"encoding/binary"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
)

// The kinds of message. The worker sends the first two. The reply to a run is failed, or else started, exited and ended.
const (
	msgRun     = iota // value: the number of arguments; words: the path, the arguments and the variables
	msgStop           // ignored if no program is running
	msgFailed         // value: the errno
	msgStarted        // value: the process ID
	msgExited         // value: the wait status
	msgEnded          // no process is left
)

const (
	headerSize = 9 // the kind, the value and the size of the words
	maxFiles   = 8
)

type message struct {
	kind  byte
	value int
	words []string // without NUL
	files []int
}

func (m message) send(conn *net.UnixConn) error {
	words := strings.Join(m.words, "\x00")
	data := binary.BigEndian.AppendUint32([]byte{m.kind}, uint32(m.value))
	data = append(binary.BigEndian.AppendUint32(data, uint32(len(words))), words...)
	var rights []byte
	if len(m.files) > 0 {
		rights = syscall.UnixRights(m.files...)
	}
	n, _, err := conn.WriteMsgUnix(data, rights, nil)
	if err == nil && n < len(data) {
		_, err = conn.Write(data[n:])
	}
	return err
}

func receiveMessage(conn *net.UnixConn) (message, error) {
	header, rights := make([]byte, headerSize), make([]byte, syscall.CmsgSpace(4*maxFiles))
	n, rightsSize, _, _, err := conn.ReadMsgUnix(header, rights)
	if err == nil {
		_, err = io.ReadFull(conn, header[n:])
	}
	if err != nil {
		return message{}, err
	}
	m := message{kind: header[0], value: int(binary.BigEndian.Uint32(header[1:]))}
	words := make([]byte, binary.BigEndian.Uint32(header[5:]))
	if _, err := io.ReadFull(conn, words); err != nil {
		return message{}, err
	}
	m.words = strings.Split(string(words), "\x00")
	control, err := syscall.ParseSocketControlMessage(rights[:rightsSize])
	if len(control) > 0 {
		m.files, err = syscall.ParseUnixRights(&control[0])
	}
	return m, err
}

// connectSocket returns a connection on a copy of one end of a socket pair.
func connectSocket(socket *os.File) (*net.UnixConn, error) {
	conn, err := net.FileConn(socket)
	unix, _ := conn.(*net.UnixConn)
	return unix, err
}
