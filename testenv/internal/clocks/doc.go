// Package clocks tests whole clusters whose processes have wrong wall clocks. Its tests build the binary with
// jepsen.Overlay, which compiles everything again, so they run only with SOAK=1; see `make chaos-clocks`.
package clocks
