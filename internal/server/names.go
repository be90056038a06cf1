package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"
)

const (
	// namesWithin is how long a server waits for the names at which it listens, and namesAgain how often it tries.
	namesWithin = time.Minute
	namesAgain  = time.Second
)

// AwaitNames waits up to a minute until this machine can listen at those addresses whose host is a name. A name may
// come later than the process, or still belong to the address that a pod had before. Start reports all other problems
// of the addresses, which are by their settings.
func AwaitNames(ctx context.Context, logger *slog.Logger, addresses map[string]string) error {
	return awaitNames(ctx, logger, addresses, net.Listen)
}

func awaitNames(ctx context.Context, logger *slog.Logger, addresses map[string]string, listen func(network, address string) (net.Listener, error)) error {
	begin := time.Now()
	for _, setting := range slices.Sorted(maps.Keys(addresses)) {
		address := addresses[setting]
		if _, err := netip.ParseAddr(hostOf(address)); err == nil || hostOf(address) == "" {
			continue
		}
		for waits := false; ; waits = true {
			l, err := listen("tcp", address)
			if err == nil {
				err = l.Close()
			}
			if !isNameLate(err) {
				if waits {
					logger.Info("the name has an address of this machine", "setting", setting, "address", address, "after", time.Since(begin).Round(time.Second))
				}
				break
			}
			if time.Since(begin) >= namesWithin {
				return fmt.Errorf("%s %s: for %s, the name has had no address of this machine: listen on an IP address or on 0.0.0.0, and give the name as the advertised address: %w",
					setting, address, namesWithin, err)
			}
			if !waits {
				logger.Warn("this server cannot start yet, because a name at which it listens has no address of this machine: it tries again", "setting", setting, "address", address, "for", namesWithin, "error", err)
			}
			select {
			case <-time.After(namesAgain):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return nil
}

// isNameLate reports whether a server may be able to listen at a name later.
func isNameLate(err error) bool {
	var dns *net.DNSError
	return errors.As(err, &dns) || errors.Is(err, syscall.EADDRNOTAVAIL)
}

// listenError is the error about an address at which a server cannot listen. It says what to do about the usual ones.
func listenError(callers, setting, address string, err error) error {
	advice := ""
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		advice = ": stop the process that uses it, or choose another address"
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		advice = ": this machine has no such address"
	}
	return fmt.Errorf("listen for %s (%s %s): %w%s", callers, setting, address, err, advice)
}
