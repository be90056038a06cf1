package procstat

import (
	"encoding/binary"
	"encoding/hex"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// listening is the state of a listening socket in /proc/net/tcp.
const listening = "0A"

// Listeners returns the ids of the processes that listen for TCP connections at any of the addresses,
// each a host and a port. It leaves out addresses of other machines, and processes that this user may
// not read.
func Listeners(addrs []string) []int {
	wanted := localAddresses(addrs)
	if len(wanted) == 0 {
		return nil
	}
	sockets := map[string]bool{}
	for _, file := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		table, err := os.ReadFile(file)
		if err != nil {
			continue // for example a kernel without IPv6
		}
		for _, l := range parseSockets(string(table)) {
			if slices.ContainsFunc(wanted, l.accepts) {
				sockets["socket:["+l.inode+"]"] = true
			}
		}
	}
	return holders(sockets)
}

// localAddresses returns those of the addresses that belong to this machine.
func localAddresses(addrs []string) (local []netip.AddrPort) {
	own, err := net.InterfaceAddrs()
	if err != nil {
		return nil
	}
	for _, addr := range addrs {
		at, err := net.ResolveTCPAddr("tcp", addr)
		if err != nil {
			continue
		}
		if at.IP == nil {
			at.IP = net.IPv4(127, 0, 0, 1)
		}
		isOwn := func(a net.Addr) bool { n, ok := a.(*net.IPNet); return ok && n.IP.Equal(at.IP) }
		if at.IP.IsLoopback() || at.IP.IsUnspecified() || slices.ContainsFunc(own, isOwn) {
			ap := at.AddrPort()
			local = append(local, netip.AddrPortFrom(ap.Addr().Unmap().WithZone(""), ap.Port()))
		}
	}
	return local
}

// listener is a listening socket.
type listener struct {
	at    netip.AddrPort
	inode string
}

// accepts reports whether a connection to an address of this machine reaches the socket.
func (l listener) accepts(to netip.AddrPort) bool {
	return l.at.Port() == to.Port() && (l.at.Addr() == to.Addr() || l.at.Addr().IsUnspecified() || to.Addr().IsUnspecified())
}

// parseSockets returns the listening sockets in the text of /proc/net/tcp or /proc/net/tcp6. It skips
// lines that it does not understand, such as the head.
func parseSockets(table string) (found []listener) {
	for line := range strings.Lines(table) {
		// number, local address, remote address, state, queues, timer, retransmits, user, timeout, inode
		fields := strings.Fields(line)
		if len(fields) < 10 || fields[3] != listening {
			continue
		}
		if at, ok := parseAddress(fields[1]); ok {
			found = append(found, listener{at: at, inode: fields[9]})
		}
	}
	return found
}

// parseAddress reads an address such as 0100007F:1C84. The kernel writes each four bytes of the host as
// one number in the byte order of the machine.
func parseAddress(text string) (netip.AddrPort, bool) {
	host, port, _ := strings.Cut(text, ":")
	raw, err := hex.DecodeString(host)
	if err != nil || len(raw)%4 != 0 {
		return netip.AddrPort{}, false
	}
	for word := range slices.Chunk(raw, 4) {
		binary.NativeEndian.PutUint32(word, binary.BigEndian.Uint32(word))
	}
	addr, ok := netip.AddrFromSlice(raw)
	number, err := strconv.ParseUint(port, 16, 16)
	return netip.AddrPortFrom(addr.Unmap(), uint16(number)), ok && err == nil
}

// holders returns the processes that have one of the sockets open, in the order of their ids.
func holders(sockets map[string]bool) (pids []int) {
	files, err := filepath.Glob("/proc/[0-9]*/fd/*")
	if err != nil {
		return nil
	}
	for _, file := range files {
		if target, err := os.Readlink(file); err != nil || !sockets[target] {
			continue
		}
		if pid, err := strconv.Atoi(strings.Split(file, "/")[2]); err == nil && !slices.Contains(pids, pid) {
			pids = append(pids, pid)
		}
	}
	slices.Sort(pids)
	return pids
}
