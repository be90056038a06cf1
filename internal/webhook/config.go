package webhook

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/webhook/digest"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// DefaultEvery is the time between messages about something that goes on.
	DefaultEvery = time.Hour
	// MinEvery and MaxEvery bound Config.Every.
	MinEvery, MaxEvery = time.Minute, 24 * time.Hour
)

// Config names the receiver, and what it is told. Without a URL nothing is sent.
type Config struct {
	// URL is the address of the receiver. With the format of Alertmanager it may have several, separated by commas.
	URL string
	// Format is one of FormatNames.
	Format string
	// SecretFile has the secrets that sign the messages, one a line; "" means that messages are not signed. The file is
	// read again for each message.
	SecretFile string
	// Every is the time between messages about something that goes on.
	Every time.Duration
	// Kinds, Namespaces and Specs select what is told; empty means all. Drills are told only if Specs names theirs.
	Kinds, Namespaces, Specs []string
	// Console is the address of the console, for links; "" means no links.
	Console string
	// Now is the clock of the cluster; nil means that of this machine, which may be off.
	Now func() time.Time
	// Decisions must be set for New. Known deviations are not told, and those that are back are told at once.
	Decisions Decisions
	// Transport sends the requests; nil means the network. For tests.
	Transport http.RoundTripper
}

// Check returns an error that names the setting that is wrong.
func (c *Config) Check() error {
	if c.URL == "" {
		if c.SecretFile != "" {
			return errors.New("--notify-secret-file has no effect without --notify-url")
		}
		return nil
	}
	for _, address := range c.addresses() {
		if err := checkURL(address); err != nil {
			return fmt.Errorf("--notify-url: %w", err)
		}
	}
	if c.Console != "" {
		if err := checkURL(c.Console); err != nil {
			return fmt.Errorf("--notify-console: %w", err)
		}
	}
	if !slices.Contains(FormatNames(), c.Format) {
		return fmt.Errorf("--notify-format %q: use %s", c.Format, strings.Join(FormatNames(), ", "))
	}
	for _, kind := range c.Kinds {
		if !slices.Contains(digest.Kinds(), kind) {
			return fmt.Errorf("--notify-kinds %q: use %s", kind, strings.Join(digest.Kinds(), ", "))
		}
	}
	if c.Every < MinEvery || c.Every > MaxEvery {
		return fmt.Errorf("--notify-every %s: use %s to %s", c.Every, MinEvery, MaxEvery)
	}
	if _, err := readSecrets(c.SecretFile); err != nil {
		return fmt.Errorf("--notify-secret-file: %w", err)
	}
	return nil
}

// checkURL does not repeat the address in its errors: it may have a secret.
func checkURL(address string) error {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return errors.New("give an address that begins with https:// or http://")
	}
	return nil
}

// nextAddress finds a comma that separates addresses. Other commas may be part of a password or a query.
var nextAddress = regexp.MustCompile(`\s*,\s*(\w+://)`)

// addresses returns the addresses in URL.
func (c *Config) addresses() []string {
	if c.Format != Alertmanager {
		return []string{c.URL}
	}
	return strings.Split(nextAddress.ReplaceAllString(c.URL, "\n$1"), "\n")
}

// host names the receivers for people.
func (c *Config) host() string {
	var hosts []string
	for _, address := range c.addresses() {
		hosts = append(hosts, hostOf(address))
	}
	return strings.Join(hosts, ", ")
}

// hostOf returns the part of an address that is no secret.
func hostOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return u.Host
}

func (c *Config) now() time.Time {
	if c.Now == nil {
		return time.Now()
	}
	return c.Now()
}

func (c *Config) rules() digest.Rules {
	return digest.Rules{Every: c.Every, Kinds: c.Kinds, Namespaces: c.Namespaces, Specs: c.Specs, Resolves: c.Format == Alertmanager}
}

// Decisions says what people have decided about deviations, and what else the catalog knows of them.
type Decisions interface {
	// DeletedSince reports whether a version of a specification was deleted after a time.
	DeletedSince(key machine.SpecKey, at time.Time) bool
	// StateOf returns the state that a report gives its deviation, and when that was decided. It also takes a report that has only
	// a namespace, a specification and the id of a deviation.
	StateOf(r *spexv1.Report, now time.Time) (state string, decided time.Time)
	// NamesRelease reports whether the deviation of a report was marked as fixed in a release. Then StateOf may be wrong.
	NamesRelease(r *spexv1.Report) bool
	// RuleTitle returns the title of a rule, or "".
	RuleTitle(key machine.SpecKey, rule string) string
	// SettleTime returns the age from which a finding may have settled.
	SettleTime() time.Duration
	// Outboxes returns what waits for outboxes, by namespace.
	Outboxes(now time.Time) map[string]triage.Outboxes
}

// ruleTitle returns the title of the rule of a message, or "". Every sender can read it in the catalog, so no topic keeps it.
func (c *Config) ruleTitle(m *Message) string {
	if m.Rule == "" {
		return ""
	}
	return c.Decisions.RuleTitle(machine.SpecKey{Namespace: m.Namespace, Name: m.Spec, Version: m.Version}, m.Rule)
}

// mutes reports whether nobody is told about what a version of a specification did at a time. id is that of the deviation, or "".
func (c *Config) mutes(key machine.SpecKey, id string, at time.Time) bool {
	switch {
	case key.Name == protocol.DrillSpec && !slices.Contains(c.Specs, key.Name):
		return true
	case c.Decisions.DeletedSince(key, at):
		return true
	case id == "":
		return false
	}
	state, _ := c.Decisions.StateOf(&spexv1.Report{Namespace: key.Namespace, Spec: key.Name, SpecVersion: key.Version, DeviationId: id}, c.now())
	return state == triage.Known
}
