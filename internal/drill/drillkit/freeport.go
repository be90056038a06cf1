package drillkit

import (
	"fmt"
	"net"
	"os"
	"sync"
)

// This file finds addresses for servers that a program starts as processes of their own.

var (
	mu sync.Mutex // guards given
	// given has each address that this process got. The server of such an address may be down for a while.
	given = map[string]bool{}
)

// FreeAddresses returns n addresses on the loopback interface that nobody uses. They stay free until a server takes them, also while it
// restarts: this process has a loopback address of its own. Each outgoing connection of the machine takes a port of 127.0.0.1 from the
// range in which the system also finds free ones, and so could take a port of 127.0.0.1 first.
func FreeAddresses(n int) ([]string, error) {
	mu.Lock()
	defer mu.Unlock()
	host := own(os.Getpid())
	var addrs []string
	for len(addrs) < n {
		l, err := net.Listen("tcp", host+":0")
		if err != nil && host != shared {
			host = shared // only Linux has all of 127.0.0.0/8 without further settings
			continue
		}
		if err != nil {
			return nil, err
		}
		defer l.Close() // after all n, so that they differ
		if addr := l.Addr().String(); !given[addr] {
			given[addr] = true
			addrs = append(addrs, addr)
		}
	}
	return addrs, nil
}

// shared is the loopback address that every system has.
const shared = "127.0.0.1"

// own returns the loopback address of the process with this id. No other process has it, since ids have at most 22 bits.
func own(pid int) string {
	return fmt.Sprintf("127.%d.%d.%d", 64+pid>>16&63, pid>>8&255, pid&255)
}
