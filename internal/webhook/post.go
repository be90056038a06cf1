package webhook

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spexio/spex/internal/text/safetext"
)

const (
	// requestTimeout bounds a request to the receiver as a whole.
	requestTimeout = 10 * time.Second
	// stragglerTime is how long a message waits for further addresses once one has accepted it.
	stragglerTime = time.Second
	// maxAnswer is how much of an answer is read, and maxQuoted how much of it an error quotes.
	maxAnswer, maxQuoted = 4 << 10, 200
)

// failure is why a receiver did not accept a message.
type failure struct {
	text string
	// wait is how long the receiver wants to be left alone; 0 if it does not say.
	wait time.Duration
	// message is set if the receiver answers, but refuses this message: it may accept others.
	message bool
}

func (f *failure) Error() string { return f.text }

// receiver sends requests to the addresses of a Config.
type receiver struct {
	cfg    Config
	client *http.Client
}

// newReceiver returns a receiver. It follows no redirect, since that could lead requests to addresses that the
// operator did not choose.
func newReceiver(cfg Config) *receiver {
	if cfg.Transport == nil {
		transport := http.DefaultTransport.(*http.Transport).Clone()
		transport.MaxIdleConns, transport.MaxConnsPerHost = 2*len(cfg.addresses()), 2
		transport.MaxResponseHeaderBytes = 32 << 10
		cfg.Transport = transport
	}
	return &receiver{cfg: cfg, client: &http.Client{
		Transport: cfg.Transport, Timeout: requestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// post sends a message once. A nil error means that an address has accepted it; the others get it with the next resend.
func (r *receiver) post(ctx context.Context, sender *Origin, m *Message) error {
	body, err := sender.Encode(r.cfg.Format, m, r.cfg.now())
	if err != nil {
		return err
	}
	errs := r.postAll(ctx, m.ID, body, stragglerTime)
	if slices.Contains(errs, nil) {
		return nil
	}
	return joinInLine(errs)
}

// joinInLine is errors.Join without line breaks: the text goes into tables.
func joinInLine(errs []error) (all error) {
	for _, err := range errs {
		if all == nil {
			all = err
		} else if err != nil {
			all = fmt.Errorf("%w; %w", all, err)
		}
	}
	return all
}

// postAll sends a body to all addresses at the same time, and returns the result of each. After the first success it
// waits at most patience for the others.
func (r *receiver) postAll(ctx context.Context, id string, body Body, patience time.Duration) []error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	hurry := sync.OnceValue(func() *time.Timer { return time.AfterFunc(patience, cancel) })
	addresses := r.cfg.addresses()
	errs := make([]error, len(addresses))
	var requests sync.WaitGroup
	for i, address := range addresses {
		requests.Go(func() {
			if errs[i] = r.postTo(ctx, address, id, body); errs[i] == nil {
				hurry()
			}
		})
	}
	requests.Wait()
	hurry().Stop()
	return errs
}

func (r *receiver) postTo(ctx context.Context, address, id string, body Body) error {
	now := r.cfg.now()
	secrets, err := readSecrets(r.cfg.SecretFile)
	if err != nil {
		return fmt.Errorf("read the secrets: %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body.Data))
	if err != nil {
		return errors.New("the address of the receiver is not valid") // the error would repeat the address
	}
	req.Header.Set("Content-Type", body.ContentType)
	req.Header.Set("User-Agent", "spex")
	sign(req.Header, id, now, body.Data, secrets)
	resp, err := r.client.Do(req)
	if err != nil {
		var wrapped *url.Error // it would repeat the address, which may have a secret
		if errors.As(err, &wrapped) {
			err = wrapped.Err
		}
		return fmt.Errorf("no answer from %s: %w", hostOf(address), err)
	}
	defer resp.Body.Close()
	answer, _ := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if resp.StatusCode/100 == 2 {
		return nil
	}
	err = refusedPost(resp, answer, now)
	if address != r.cfg.URL { // one of several
		err = fmt.Errorf("%s: %w", hostOf(address), err)
	}
	return err
}

// refusedPost explains an answer that is no success.
func refusedPost(resp *http.Response, answer []byte, now time.Time) error {
	f := &failure{text: "the receiver answered " + strconv.Itoa(resp.StatusCode) + " " + http.StatusText(resp.StatusCode), wait: retryAfter(resp.Header.Get("Retry-After"), now)}
	if resp.StatusCode/100 == 3 {
		f.text += ": Spex follows no redirects, so give --notify-url the address to which it leads"
		return f
	}
	if quoted := strings.TrimSpace(safetext.Visible(strings.ToValidUTF8(string(answer[:min(len(answer), maxQuoted)]), ""))); quoted != "" {
		f.text += ": " + quoted
	}
	switch resp.StatusCode {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity, http.StatusConflict:
		f.message = true
	}
	return f
}

// retryAfter reads the header Retry-After, which has seconds or a time.
func retryAfter(text string, now time.Time) time.Duration {
	wait := time.Duration(0)
	if seconds, err := strconv.ParseUint(text, 10, 32); err == nil {
		wait = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(text); err == nil {
		wait = at.Sub(now)
	}
	return min(max(wait, 0), maxPause)
}
