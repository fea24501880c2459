// Package logbuffer keeps a process running while its log is stalled, closed or full.
//
// While the reader keeps up, a write returns when its text has left the process, so a crash loses no line. After one write
// has waited in vain, the following ones only queue their text until the reader has caught up. A full queue drops its oldest
// lines, because the last ones explain an exit. A notice with their number takes their place.
package logbuffer
