package drillkit

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"strconv"
	"sync"
)

// This file finds addresses for servers that a program starts as processes of their own.

// The ports lie below those that systems choose for port 0 and for outgoing connections, so that neither can take one before its server.
const firstPort, endPort = 10_000, 32_768

var (
	mu sync.Mutex // guards tried
	// tried counts the ports that this process has tried. None is tried twice, since its server may be down for a while.
	tried int
)

// FreeAddresses returns n addresses on the loopback interface that nobody uses. They stay free until a server takes them, also while it
// restarts: on Linux, this process has a loopback address of its own. Elsewhere, each process begins at another port.
func FreeAddresses(n int) ([]string, error) {
	mu.Lock()
	defer mu.Unlock()
	host := shared
	if runtime.GOOS == "linux" { // only Linux has all of 127.0.0.0/8 without further settings
		host = own(os.Getpid())
	}
	var addrs []string
	var busy error
	for ; len(addrs) < n; tried++ {
		if tried == endPort-firstPort {
			return nil, errors.Join(fmt.Errorf("no port of %s from %d to %d is left", host, firstPort, endPort-1), busy)
		}
		addr := net.JoinHostPort(host, strconv.Itoa(firstPort+(os.Getpid()%1000*997+tried)%(endPort-firstPort)))
		var l net.Listener
		if l, busy = net.Listen("tcp", addr); busy == nil {
			_ = l.Close() // it has accepted nothing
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
