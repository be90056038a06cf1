package server

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// told are the host:port at which others reach a server.
type told struct {
	client, peer string
	// gossip is "" if gossip itself finds the address.
	gossip string
	// guesses are problems with addresses that the server has chosen among several.
	guesses []string
}

// listening are the addresses of a server's open listeners.
type listening struct{ client, peer string }

// advertised decides which addresses a server tells to others. A setting for that wins; otherwise it
// is the address of the listener. A listener on all addresses, such as 0.0.0.0, has none that others
// can dial. Then the server takes the host of another setting, or the only address of this machine.
// If the machine has several, the operator must choose, unless no other machine can be part of the
// cluster: then the server takes the first one.
func advertised(cfg Config, at listening, machine func() []netip.Addr) (told, error) {
	for _, a := range []struct{ flag, address string }{{"--advertise", cfg.Advertise}, {"--peer-advertise", cfg.PeerAdvertise}, {"--gossip-advertise", cfg.GossipAdvertise}} {
		if _, all := onAll(a.address); all {
			return told{}, fmt.Errorf("%s %s: others cannot dial this address: name one at which they reach this node", a.flag, a.address)
		}
	}
	out := told{client: cmp.Or(cfg.Advertise, at.client), peer: cmp.Or(cfg.PeerAdvertise, at.peer), gossip: cfg.GossipAdvertise}
	gossip := cmp.Or(cfg.GossipAdvertise, cfg.Gossip)
	alone := cfg.Expect == 1 && len(cfg.Join) == 0 || isLoopback(out.peer)
	choose := func(address *string, listens, set, whose string, others ...string) error {
		port, all := onAll(*address)
		if !all {
			return nil
		}
		hosts := hostsOf(others)
		if len(hosts) == 0 {
			hosts = reachable(machine(), *address)
			if len(hosts) > 1 {
				why := fmt.Errorf("%s %s listens on all addresses, and this machine has several (%s): set %s to the host:port at which %s reach this node",
					listens, *address, strings.Join(hosts, ", "), set, whose)
				if !alone {
					return why
				}
				out.guesses = append(out.guesses, why.Error())
			}
		}
		*address = net.JoinHostPort(hosts[0], port)
		return nil
	}
	if err := choose(&out.peer, "--peer-listen", "--peer-advertise", "the other nodes", gossip, at.client); err != nil {
		return told{}, err
	}
	if err := choose(&out.client, "--listen", "--advertise", "clients", cfg.PeerAdvertise, at.peer, gossip); err != nil {
		return told{}, err
	}
	// memberlist chooses among several addresses itself, and knows the port if the system chose it.
	if port, all := onAll(gossip); all && port != "0" {
		hosts := hostsOf([]string{at.peer, at.client})
		if len(hosts) == 0 {
			hosts = reachable(machine(), gossip)
		}
		if len(hosts) == 1 {
			out.gossip = net.JoinHostPort(hosts[0], port)
		}
	}
	return out, nil
}

// hostsOf returns the first host among addresses that other machines can reach, if there is one.
func hostsOf(addresses []string) []string {
	for _, a := range addresses {
		if _, all := onAll(a); !all && !isLoopback(a) && hostOf(a) != "" {
			return []string{hostOf(a)}
		}
	}
	return nil
}

// reachable returns the addresses of a machine that other machines can dial, IPv4 if it has any.
// Without such an address only this machine can reach the server.
func reachable(machine []netip.Addr, listen string) []string {
	var v4, v6 []string
	for _, ip := range machine {
		switch ip = ip.Unmap(); {
		case !ip.IsGlobalUnicast():
		case ip.Is4():
			v4 = append(v4, ip.String())
		case !strings.HasPrefix(listen, "0.0.0.0:"):
			v6 = append(v6, ip.String())
		}
	}
	if len(v4) > 0 {
		return v4
	}
	if len(v6) > 0 {
		return v6
	}
	return []string{"127.0.0.1"}
}

// machineAddresses returns the addresses of the interfaces that are up.
func machineAddresses() []netip.Addr {
	var out []netip.Addr
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil // as on a machine without a network
	}
	for _, i := range interfaces {
		addresses, err := i.Addrs()
		if err != nil || i.Flags&net.FlagUp == 0 {
			continue
		}
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil && !slices.Contains(out, p.Addr()) {
				out = append(out, p.Addr())
			}
		}
	}
	return out
}

// onAll reports whether an address stands for all addresses of a machine, and returns its port.
func onAll(address string) (port string, all bool) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return "", false
	}
	ip, err := netip.ParseAddr(host)
	return port, host == "" || err == nil && ip.Unmap().IsUnspecified()
}

func hostOf(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return ""
	}
	return host
}

func isLoopback(address string) bool {
	host := hostOf(address)
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.Unmap().IsLoopback()
}
