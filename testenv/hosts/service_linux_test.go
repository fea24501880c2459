package hosts

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"
)

// services stands in for the cluster's DNS and for kube-proxy. Every Service with an address has that of the bridge.
type services struct {
	network   *network
	endpoints atomic.Pointer[map[uint16][]netip.Addr] // the ready pods by port
}

func newServices(n *network, ports ...uint16) *services {
	s := &services{network: n}
	s.endpoints.Store(new(map[uint16][]netip.Addr))
	for _, port := range ports {
		listener, err := net.Listen("tcp", netip.AddrPortFrom(clientAddr, port).String())
		must(n.t, err)
		n.t.Cleanup(func() { listener.Close() })
		go func() {
			for turn := 0; ; turn++ {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				go s.forward(conn, port, turn)
			}
		}()
	}
	return s
}

func (s *services) forward(conn net.Conn, port uint16, turn int) {
	defer conn.Close()
	ready := (*s.endpoints.Load())[port]
	if len(ready) == 0 {
		return
	}
	relay(conn, netip.AddrPortFrom(ready[turn%len(ready)], port))
}

// relay connects a client to a backend, until either closes.
func relay(conn net.Conn, to netip.AddrPort) {
	defer conn.Close()
	backend, err := net.DialTimeout("tcp", to.String(), 5*time.Second)
	if err != nil {
		return
	}
	go func() {
		defer backend.Close()
		_, _ = io.Copy(backend, conn)
	}()
	_, _ = io.Copy(conn, backend)
}

func (s *services) update(api *controlPlane, pods []*pod) {
	var list struct {
		Items []struct {
			Metadata struct{ Name string }
			Spec     struct {
				ClusterIP                string
				PublishNotReadyAddresses bool
				Selector                 map[string]string
				Ports                    []struct{ Port uint16 }
			}
		}
	}
	must(s.network.t, api.call(http.MethodGet, "services", nil, &list))
	names, endpoints := fmt.Sprintln(clientAddr, clusterName), make(map[uint16][]netip.Addr)
	for _, service := range list.Items {
		name, headless := service.Metadata.Name, service.Spec.ClusterIP == "None"
		if !headless {
			names += fmt.Sprintln(clientAddr, name, name+"."+namespace+".svc")
		}
		for _, p := range pods {
			unpublished := !p.ready && !service.Spec.PublishNotReadyAddresses
			if !p.matches(service.Spec.Selector) || unpublished {
				continue
			}
			if headless {
				names += fmt.Sprintln(p.addr, name)
			}
			for _, port := range service.Spec.Ports {
				endpoints[port.Port] = append(endpoints[port.Port], p.addr)
			}
		}
	}
	s.network.writeNames(names)
	s.endpoints.Store(&endpoints)
}
