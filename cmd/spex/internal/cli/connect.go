package cli

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/client"
)

// MinAttempt is the least time limit for one attempt at a server, even if --timeout is short. The whole
// call still ends after --timeout.
const MinAttempt = 2 * time.Second

// connect creates a client for the servers of the command line. The parameter attempt is how long the
// client waits for one server before it tries another. connect does not wait for the network. The caller
// closes the client.
func (a *App) connect(ctx context.Context, attempt time.Duration) (*client.Client, error) {
	addrs, err := a.Addresses()
	if err != nil {
		return nil, err
	}
	o := client.Options{Addresses: addrs, Namespace: a.Namespace(), Timeout: a.Options.Timeout, AttemptTimeout: attempt}
	o.Sender = &client.Sender{} // a command reports the steps of other programs, whatever its own environment says
	a.Identify(&o)
	return client.Dial(ctx, o)
}

// Identify sets how a client trusts the servers, and who it is: the files of TLS and the token.
func (a *App) Identify(o *client.Options) {
	o.TLSFiles = a.TLSFiles()
	o.TokenFile, o.Token = a.Env("SPEX_TOKEN_FILE"), a.Env("SPEX_TOKEN")
	if o.TokenFile != "" {
		o.Token = "" // the file can be replaced, so it wins
	}
	o.PlainToken = a.Env("SPEX_TOKEN_PLAIN") == "1"
}

// WithClient runs body with a client that it closes afterwards.
func (a *App) WithClient(ctx context.Context, body func(c *client.Client) error) error {
	// If one server hangs, there must be time to try another.
	return a.WithQuietClient(ctx, max(a.Options.Timeout/3, MinAttempt), func(c *client.Client) error {
		defer a.noticeWaiting()()
		return body(c)
	})
}

// WithQuietClient is like WithClient, but prints no notice when the servers are slow, for example
// because the command shows its own progress. attempt is how long the client waits for one server
// before it tries another.
func (a *App) WithQuietClient(ctx context.Context, attempt time.Duration, body func(c *client.Client) error) error {
	c, err := a.connect(ctx, attempt)
	if err != nil {
		return err
	}
	return errors.Join(body(c), c.Close())
}

// unreachable reports whether a call failed because gRPC could not connect to a server, and why. A server
// that is not ready also returns Unavailable, but with a detail.
func unreachable(failure *client.Error) (why string, ok bool) {
	for _, cause := range failure.Unwrap() {
		st, ok := status.FromError(cause)
		if ok && st.Code() == codes.Unavailable && len(st.Details()) == 0 {
			return connectionError(st.Message()), true
		}
	}
	return "", false
}

// connectionError takes the error of the system out of the message that gRPC makes of it.
func connectionError(message string) string {
	for _, frame := range []string{"last connection error: ", `connection error: desc = "`, "transport: ", "Error while dialing: "} {
		if _, after, ok := strings.Cut(message, frame); ok {
			message = after
		}
	}
	message = strings.TrimSuffix(message, `"`)
	if message == "error reading server preface: EOF" {
		return "something there ends the connection at once, so it may not be the address of --listen"
	}
	return message
}

// noticeAfter is how long a command waits for a server before it prints a notice.
const noticeAfter = 2 * time.Second

// noticeWaiting prints a notice at a terminal if the servers do not answer soon. The caller must call
// stop when the servers have answered.
func (a *App) noticeWaiting() (stop func()) {
	addrs, err := a.Addresses()
	if err != nil || !a.StderrTTY {
		return func() {}
	}
	var drawing sync.WaitGroup
	drawing.Add(1)
	timer := time.AfterFunc(noticeAfter, func() {
		defer drawing.Done()
		a.Notef("waiting for an answer from %s ...", strings.Join(addrs, ", "))
	})
	return func() {
		if timer.Stop() {
			drawing.Done()
		}
		drawing.Wait()
	}
}
