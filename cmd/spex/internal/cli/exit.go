package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/steptext"
)

// The exit statuses. Scripts depend on them, so they must not change.
const (
	// ExitOK means success.
	ExitOK = 0
	// ExitNo means that the command worked and the answer is "no".
	ExitNo = 1
	// ExitUsage means that the command line is wrong; nothing was done.
	ExitUsage = 2
	// ExitFailed means that the command could not do its work.
	ExitFailed = 3
)

// noError ends a command whose answer is "no". The command has already written the answer to stdout;
// the message sums it up in one line.
type noError struct{ message Painted }

func (e *noError) Error() string { return string(e.message) }

// AnswerNo ends a command with exit status 1. It formats the message in the way of Printf.
func AnswerNo(format string, args ...any) error {
	return &noError{message: Sprintf(format, args...)}
}

// childError ends a command with the exit status of a program that it has run.
type childError struct {
	program string
	status  int
}

func (e *childError) Error() string {
	return fmt.Sprintf("%s has failed with status %d", e.program, e.status)
}

// ChildFailed ends a command with the exit status of a program that it has run.
func ChildFailed(program string, status int) error { return &childError{program, status} }

// UsageError is a mistake in the command line.
type UsageError struct{ message string }

func (e *UsageError) Error() string { return e.message }

// Usagef returns a UsageError, which ends the program with exit status 2.
func Usagef(format string, args ...any) error {
	return &UsageError{message: fmt.Sprintf(format, args...)}
}

// report writes the message for err and returns the exit status. It is the only place that maps errors
// to statuses.
func (a *App) report(err error) int {
	var no *noError
	var usage *UsageError
	var child *childError
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &child):
		a.Notef("spex: %v", child)
		return child.status
	case errors.As(err, &no):
		a.Notef("spex: %s", no.message)
		return ExitNo
	case errors.As(err, &usage), !a.started:
		// cobra suggests commands in lines of their own. It quotes what the user wrote.
		a.Notef("spex: %s", Painted(safetext.Lines(err.Error())))
		if a.command != nil {
			a.Notef("Usage: %s", a.command.UseLine())
			a.Notef("Try '%s --help'.", a.command.CommandPath())
		}
		return ExitUsage
	default:
		a.Notef("spex: %s", Painted(a.Describe(err)))
		return ExitFailed
	}
}

// Describe returns a failure in one line: what happened, where, and how to fix it. What users and
// servers wrote in it is escaped.
func (a *App) Describe(err error) string {
	if errors.Is(err, context.Canceled) {
		return "interrupted"
	}
	text := strings.TrimPrefix(safetext.Error(err), "spex: ")
	hint := hintFor(err)
	var failure *client.Error
	var partial *client.PartialError
	var insecure *client.TLSError
	if errors.As(err, &partial) {
		return text + " (the answers of the other shards are shown; see 'spex cluster status')"
	}
	if errors.As(err, &failure) {
		// The code of the reason is for programs, the message for people.
		text = strings.Replace(text, safetext.Visible(failure.Error()), safetext.Visible(failure.Message), 1)
		if errors.As(err, &insecure) {
			return "no connection with TLS: " + insecure.Problem
		}
		// Addresses cannot fail here: its only error would have prevented the call.
		addrs, _ := a.Addresses()
		if errors.Is(err, client.ErrNotGRPC) {
			return strings.Join(addrs, ", ") + " answers with HTTP, not with gRPC: give --addr the address of --listen, not that of --http-listen or --metrics-listen"
		}
		if why, ok := unreachable(failure); ok {
			text = "no server answers at " + strings.Join(addrs, ", ")
			hint = safetext.Visible(why) + "; start one with 'spex dev' or 'spex server', or give --addr"
		}
	}
	text = steptext.Prose(text)
	if hint == "" {
		return text
	}
	return text + " (" + hint + ")"
}

// CheckAddress returns an error unless addr is host:port with a port number.
func CheckAddress(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		var addrErr *net.AddrError
		if errors.As(err, &addrErr) {
			return errors.New(addrErr.Err)
		}
		return err
	}
	if host == "" {
		return errors.New("the host is missing")
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return errors.New("the port must be a number from 1 to 65535")
	}
	return nil
}
