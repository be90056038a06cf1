package protocol

import (
	"net"
	"net/netip"
	"strings"
)

// This file has the rules that all clients follow when they read and send a token.

// FirstToken returns the token in the text of a file, or "" if there is none. Like the file of admin tokens, it may have lines
// of comments, and the name of the holder after the token.
func FirstToken(text string) string {
	for line := range strings.Lines(text) {
		if fields := strings.Fields(line); len(fields) > 0 && !strings.HasPrefix(fields[0], "#") {
			return fields[0]
		}
	}
	return ""
}

// OnThisMachine reports whether host:port is a loopback address, to which a token may go in plain text.
func OnThisMachine(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.Unmap().IsLoopback()
}
