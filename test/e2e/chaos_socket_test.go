//go:build e2e && linux

package e2e

import (
	byteorder "encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// inodeOf returns the inode of the socket of an IPv4 connection on this machine.
func inodeOf(local, remote *net.TCPAddr) (string, error) {
	inode, err := askForInode(local, remote)
	if err != nil { // not every kernel has sock_diag
		return searchForInode(local, remote)
	}
	return inode, nil
}

// socketQuery is a message with an inet_diag_req_v2 of sock_diag(7).
type socketQuery struct {
	Header                unix.NlMsghdr
	Family, Protocol      uint8
	_                     [6]byte // extensions and states
	LocalPort, RemotePort [2]byte
	Local, Remote         [16]byte
	_                     uint32 // the interface
	Cookie                uint64
}

// askForInode asks the kernel about one socket.
func askForInode(local, remote *net.TCPAddr) (string, error) {
	const anyCookie, inodeAt = math.MaxUint64, unix.SizeofNlMsghdr + 68 // in an inet_diag_msg
	query := socketQuery{Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP, Cookie: anyCookie}
	query.Header = unix.NlMsghdr{Len: uint32(byteorder.Size(query)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	byteorder.BigEndian.PutUint16(query.LocalPort[:], uint16(local.Port))
	byteorder.BigEndian.PutUint16(query.RemotePort[:], uint16(remote.Port))
	copy(query.Local[:], local.IP.To4())
	copy(query.Remote[:], remote.IP.To4())

	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return "", err
	}
	kernel := os.NewFile(uintptr(fd), "sock_diag")
	defer kernel.Close()
	if err := byteorder.Write(kernel, byteorder.NativeEndian, query); err != nil {
		return "", err
	}
	response := make([]byte, 1024)
	if _, err := kernel.Read(response); err != nil {
		return "", err
	}
	if kind := byteorder.NativeEndian.Uint16(response[4:]); kind != unix.SOCK_DIAG_BY_FAMILY {
		return "", errors.New("sock_diag does not know the socket")
	}
	return fmt.Sprint(byteorder.NativeEndian.Uint32(response[inodeAt:])), nil
}

// searchForInode reads the list of all sockets, which takes the kernel milliseconds. Nodes that connect again after a timeout
// would keep a busy machine occupied with that.
func searchForInode(local, remote *net.TCPAddr) (string, error) {
	text, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		return "", err
	}
	want := []string{kernelAddress(local), kernelAddress(remote)}
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 9 && f[1] == want[0] && f[2] == want[1] {
			return f[9], nil
		}
	}
	return "", fmt.Errorf("no connection from %s to %s", local, remote)
}

// kernelAddress formats an IPv4 address as /proc/net/tcp does on a little-endian machine.
func kernelAddress(a *net.TCPAddr) string {
	ip := a.IP.To4()
	return fmt.Sprintf("%02X%02X%02X%02X:%04X", ip[3], ip[2], ip[1], ip[0], a.Port)
}
