package serve

import (
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/webhook"
	"github.com/spexio/spex/internal/webhook/digest"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file has the command spex notify, and the flags of spex server about notifications.

// notifyFlags adds the flags of a server about notifications.
func notifyFlags(f *pflag.FlagSet, c *webhook.Config) {
	f.StringVar(&c.URL, "notify-url", "", "`address` of a webhook that is notified of deviations, timeouts and missing steps; for Alertmanager also several, comma separated; empty: none")
	f.StringVar(&c.Format, "notify-format", webhook.CloudEvents, "`format` of the messages: "+strings.Join(webhook.FormatNames(), ", "))
	f.StringVar(&c.SecretFile, "notify-secret-file", "", "`file` with the secrets that sign the messages, one a line in base64; 'openssl rand -base64 32' makes one")
	f.StringSliceVar(&c.Kinds, "notify-kinds", []string{digest.Deviation, digest.Timeout, digest.Lost, digest.RuleBroken, digest.RuleOverdue, digest.NotChecked}, "`kinds` of messages: "+strings.Join(digest.Kinds(), ", "))
	f.StringSliceVar(&c.Namespaces, "notify-namespaces", nil, "`names` of the namespaces to notify about; empty: all")
	f.StringSliceVar(&c.Specs, "notify-specs", nil, "`names` of the specifications to notify about; empty: all")
	cli.DurationVar(f, &c.Every, "notify-every", webhook.DefaultEvery, "`time` between messages about something that continues")
	f.StringVar(&c.Console, "notify-console", "", "`address` of the web UI, for links in the messages")
}

// checkNotify returns an error for the first flag that is wrong.
func checkNotify(c *webhook.Config) error {
	if err := c.Check(); err != nil {
		return cli.Usagef("%v", err)
	}
	return nil
}

// NewNotifyCommand returns the command spex notify.
func NewNotifyCommand(a *cli.App) *cobra.Command {
	return cli.GroupCommand(&cobra.Command{
		Use:   "notify COMMAND",
		Short: "Test the notifications about deviations and timeouts",
		Long: `Try the messages that nodes with --notify-url send about deviations and timeouts.
'spex cluster status' shows whether the receiver accepts them. Nodes honour
HTTPS_PROXY, and on Linux SSL_CERT_FILE. They follow no redirects. Drills cause
messages only if --notify-specs names spex-drill.

To prevent a flood, further deviations share a message once a specification has 20
of one kind, or the cluster has about 75. After a restore or a recovery, a message
can come again under a new id.

Beside the fields in docs/monitoring.md#your-own-webhook, a CloudEvent can have:

  cluster, spec_version  the name of the cluster, and the version of the specification
  conformance            that of the worst step: forbidden, unclear or new
  since, last            the first and the last event time or missed deadline
  rule_title             the first sentence of the rule's description
  back                   true if the deviation has happened again after it was fixed
  command                the command that shows the details

Alertmanager gets the alerts SpexDeviation, SpexNewStep, SpexTimeout,
SpexRuleBroken, SpexRuleOverdue, SpexRuleUnchecked and SpexStepsNotChecked. Where
they apply, the labels are cluster, namespace, specification, step, state, action,
rule and line. The severity is warning, or info for an unchecked rule. An alert ends
when its deviation has been quiet for twice --notify-every, is marked as known, or
is withdrawn.

The setup is in docs/monitoring.md#notifications.`,
	}, newTestCommand(a))
}

// TestJSON is the result of a test message from one node.
type TestJSON struct {
	Node     string `json:"node"`     // the name of the node
	ID       string `json:"id"`       // its id
	Receiver string `json:"receiver"` // the host that it notifies; empty if it has no `--notify-url`
	OK       bool   `json:"ok"`       // the receiver accepted the message
	Error    string `json:"error"`    // why it did not
}

func newTestCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "test [NODE]",
		Short: "Send a test message from each node to its receiver",
		Long: `Send a test message to the receiver of --notify-url, from each node, or from one.
Any node may have to send: the one that leads the catalog does.

The exit status is 1 if a node has no receiver, or if the receiver did not accept the
message.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				tests, err := c.SendTestNotification(cmd.Context(), strings.Join(args, ""))
				if err != nil {
					return err
				}
				out := cli.MapSlice(tests, func(t *spexv1.NotificationTest) TestJSON {
					return TestJSON{Node: t.GetNodeName(), ID: t.GetNodeId(), Receiver: t.GetReceiver(), OK: t.GetReceiver() != "" && t.GetError() == "", Error: t.GetError()}
				})
				if err := a.Emit(out, func(w io.Writer, p cli.Painter) { draw(w, p, out) }); err != nil {
					return err
				}
				failed := 0
				for _, t := range out {
					if !t.OK {
						failed++
					}
				}
				if failed > 0 {
					return cli.AnswerNo("%s of %d did not deliver the message", cli.Plural(failed, "node"), len(out))
				}
				return nil
			})
		},
	}
}

func draw(w io.Writer, p cli.Painter, tests []TestJSON) {
	t := cli.NewTable("NODE", "RECEIVER", "RESULT")
	for _, one := range tests {
		result := cli.Cell{Text: "accepted", Style: cli.Good}
		switch {
		case one.Error != "":
			result = cli.Cell{Text: one.Error, Style: cli.Bad}
		case one.Receiver == "":
			result = cli.Cell{Text: "no --notify-url", Style: cli.Bad}
		}
		t.Row(one.Node, one.Receiver, result)
	}
	t.Write(w, p)
}
