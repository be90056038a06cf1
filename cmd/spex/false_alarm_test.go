package main

import (
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/transport"
)

const alarmingOrder = `transitions:
  - [new, paid, paid]  # seen 60 times
  - [paid, sent, sent]
  - {action: note, in: any}
  - {action: charge, in: [new]}
rules:
  - {name: once, action: charge, require: count.charge == 0}
  - {name: few, action: note, require: count.note < 1}
`

// alarms is a session with the specification order in specs/order.yaml.
type alarms struct{ session }

func newAlarms(t *testing.T, at interface{ Addr() string }, document string) alarms {
	t.Chdir(t.TempDir())
	s := alarms{session{t, newShell(at)}}
	s.sh.env["SPEX_NAMESPACE"] = strings.ToLower(t.Name()[strings.LastIndex(t.Name(), "/")+1:])
	if err := os.Mkdir("specs", 0o700); err != nil {
		t.Fatal(err)
	}
	s.write("specs/order.yaml", "name: order\nmodel: specification\n"+document)
	s.says("spec apply specs/order.yaml", cli.ExitOK)
	return s
}

// steps sends steps such as "a pay paid" and "init order a", separated by semicolons. Those after a "!" must be rejected.
func (s alarms) steps(list string) {
	s.Helper()
	for step := range strings.SplitSeq(list, "; ") {
		step, rejected := strings.CutPrefix(step, "!")
		if !strings.Contains(step, " order ") {
			step = "transition " + step
		}
		want := cli.ExitOK
		if rejected {
			want = cli.ExitNo
		}
		s.sh.mustRun(s.T, want, fields("instance "+step)...)
	}
}

// advice returns the command that is printed for the first deviation.
func (s alarms) advice() string {
	s.Helper()
	id := deviationIDs.FindString(s.sh.mustRun(s.T, cli.ExitOK, "deviations"))
	text := s.sh.mustRun(s.T, cli.ExitOK, "deviations", id)
	return strings.TrimSpace(text[strings.LastIndex(text, ": spex ")+len(": spex "):])
}

func (s alarms) file() string {
	s.Helper()
	data, err := os.ReadFile("specs/order.yaml")
	if err != nil {
		s.Fatal(err)
	}
	return string(data)
}

func TestAFalseAlarmCostsOneCommand(t *testing.T) {
	long.InGate(t)
	const parts = `parts:
  - {name: invoice, transitions: [[due, pay, paid]]}  # seen 60 times
  - name: parcel
    transitions:
      - [packed, ship, sent]
      - {action: note, in: any}
`
	server := startServer(t)
	// The instances a and b begin before the command, and c after it.
	for _, c := range []struct{ name, document, alarm, written, afterwards string }{
		{"transition", alarmingOrder, "b charge; !a give sent", "[new, give, sent]", "!b charge; b give; c give; !a paid"},
		{"no-action", alarmingOrder, "!a '' sent", "[new, sent, sent]", "b '' sent; c '' sent; !a '' new"},
		{"new-state", alarmingOrder, "!a '' open+held; !a note; !a '' paid", "[open+held, paid, paid]",
			"b '' open+held; b note; b '' paid; c '' open+held; !c charge; !c '' sent"},
		{"many-states", alarmingOrder, "!a '' s1; !a '' s2; !a '' s3; !a '' s4; !a '' s5; !a '' s6; !a '' s7", "[s6, s7, s7]", "a note; b '' s1; !b '' s7"},
		{"no-target", alarmingOrder, "!a hold held; !a sent", "[new, hold, held]", "b hold; !b sent"},
		{"beginning", alarmingOrder, "!init order x --state paid", "[start, __internal__, paid]",
			"init order y --state paid; y sent; c paid; !b sent; init order z --state new; !z '' sent; !init order w --state sent"},
		{"found", alarmingOrder, "!adopt order x old", "[old, old, old]", "adopt order y old; x note; !b '' old"},
		{"stay", alarmingOrder, "a paid; b paid; !a charge", "{action: charge, in: [paid]}", "b charge; !a charge; c paid; c sent; !c charge"},
		{"reopened", alarmingOrder + "transition_timeout: 1h\n", "a paid; a sent; b paid; b sent; !a '' new", "timeouts: {sent: none}", "b '' new"},
		{"rule", alarmingOrder, "a charge; b charge; b note; !a charge", "# - {name: once", "b charge; c charge; c charge; !b note"},
		{"part", parts, "!a '' 'due, lost'; !a note; !a pay 'paid, lost'", "[packed, lost, lost]", "b pay; b '' 'paid, lost'; c '' 'due, lost'; !c ship"},
		{"part-beginning", parts, "!init order x --state 'paid, packed'", "initial_state: start", "init order y --state 'paid, packed'; y ship; b pay; c pay; !y pay"},
		{"part-action", parts, "!a look", "{action: look, in: [due]}", "b look; c ship; !c look"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newAlarms(t, server, c.document)
			s.steps("init order a; init order b; " + c.alarm)
			command := s.advice()
			s.says(command, cli.ExitOK, "amended", "is fixed")
			amended := s.file()
			for _, want := range []string{c.written, "# seen 60 times", "# Accepted on 2026-02-03: a false alarm"} {
				if !strings.Contains(amended, want) {
					t.Errorf("the file lacks %q:\n%s", want, amended)
				}
			}
			s.says("deviations --fail-on-deviation", cli.ExitOK)
			s.says(command, cli.ExitOK, "unchanged", "version 2")
			s.steps("init order c; " + c.afterwards)
			s.says("deviations --state back", cli.ExitOK, "!DEVIATION")
		})
	}
}

func TestAFalseAlarmRaisesItsTimeLimit(t *testing.T) {
	long.InGate(t)
	const deadline = "  - {name: soon, action: paid, expect: sent, within: 1h}\n"
	server := startServer(t)
	for _, c := range []struct{ name, limit, flags, written string }{
		{"deadline", deadline, "", "within: 5h"},
		{"given", deadline, " --within 3d", "within: 3d"},
		{"none", deadline, " --within none", "# - {name: soon"},
		{"timeout", "timeouts: {paid: 1h}\n", "", "timeouts: {paid: 5h}"},
		{"general", "transition_timeout: 1h\n", "", "timeouts: {paid: 5h}"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newAlarms(t, server, alarmingOrder+c.limit)
			program, err := client.Dial(t.Context(), client.Options{Addresses: []string{server.Addr()}, Namespace: c.name})
			if err != nil {
				t.Fatal(err)
			}
			defer program.Close()
			paidAgo := func(id string, wait time.Duration) {
				at := client.WithEventTime(serverEpoch.Add(-wait))
				if _, err := program.Init(t.Context(), "order", id, at); err != nil {
					t.Fatal(err)
				}
				if _, err := program.Transition(t.Context(), id, "paid", "", at); err != nil {
					t.Fatal(err)
				}
			}
			paidAgo("a", 130*time.Minute)
			s.steps("a sent")
			command := s.advice() + c.flags
			s.says(command, cli.ExitOK, "is fixed")
			s.says(command, cli.ExitOK, "unchanged")
			if got := s.file(); !strings.Contains(got, c.written) {
				t.Errorf("the file lacks %q:\n%s", c.written, got)
			}
			paidAgo("b", 4*time.Hour)
			s.steps("b sent")
			s.says("deviations --state fixed", cli.ExitOK, "fixed 1 order")
			if c.flags == "" {
				paidAgo("c", 6*time.Hour)
				s.steps("c sent")
				s.says("deviations --state fixed,back,open", cli.ExitOK, " 2 order") // the new limit is checked
			}
		})
	}
}

var errDenied = status.Error(codes.PermissionDenied, "not now")

// withoutApply serves all requests but those that apply a specification.
func withoutApply(t *testing.T, s *server.Server) address {
	refuse := func(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		if strings.HasSuffix(info.FullMethod, "/ApplySpecification") {
			return errDenied
		}
		return next(srv, stream)
	}
	return listen(t, transport.NewAPIServer(s.Node(), transport.APIOptions{ServerOptions: []grpc.ServerOption{grpc.ChainStreamInterceptor(refuse)}}))
}

func TestAFalseAlarmIsNeverHalfAccepted(t *testing.T) {
	long.InGate(t)
	server := startServer(t)
	s := newAlarms(t, server, alarmingOrder)
	s.steps("init order a; !a '' sent; init order b; !b note paid; init order c; !c sent sent --from-state paid")
	before := s.file()
	const command = "spec amend --accept 'forbidden: new --[__unknown__]-> sent'"
	changesNothing := func(flags string, status int, text string) {
		t.Helper()
		s.says(command+flags, status, text)
		if s.file() != before {
			t.Fatalf("the file has changed:\n%s", s.file())
		}
		s.says("spec apply specs/order.yaml", cli.ExitOK, "version 1 unchanged")
	}
	changesNothing(" --dry-run", cli.ExitOK, "+ new --[sent]-> sent")
	changesNothing(" --accept 'new --[note]-> paid'", cli.ExitFailed, "would take")
	changesNothing(" --accept 'new --[__missed__]-> paid'", cli.ExitNo, "mark known")
	changesNothing(" --accept 0123456789", cli.ExitNo, "has no deviation")
	changesNothing(" --within 1h", cli.ExitUsage, "is for a missed deadline")
	s.write("copy.yaml", before)
	changesNothing("", cli.ExitNo, "add one of these files")
	s.write("copy.yaml", before+"history_limit: 5\n")
	changesNothing(" copy.yaml", cli.ExitNo, "differs from version 1")

	noApply := withoutApply(t, server)
	changesNothing(" --addr "+noApply.Addr(), cli.ExitFailed, "is unchanged, since applying it failed")

	noMigration := withFault(t, server, func(req any, serve func() (any, error)) (any, error) {
		if _, migrates := req.(*spexv1.MigrateInstancesRequest); migrates {
			return nil, errDenied
		}
		return serve()
	})
	s.says(command+" --addr "+noMigration.Addr(), cli.ExitFailed, "run the command again", "!is fixed")
	s.says("deviations --state fixed", cli.ExitOK, "allowed since version 2")
	s.says(command, cli.ExitOK, "1 instance moved", "2 finished instances will move", "is fixed")
}

func TestAFalseAlarmChangesNoRetention(t *testing.T) {
	s := newAlarms(t, startServer(t), alarmingOrder)
	s.steps("init order old")
	s.write("specs/order.yaml", s.file()+"prune_timeout: 1d\nprunable_states: all\n")
	s.says("spec apply --migrate=false specs/order.yaml", cli.ExitOK)
	s.steps("init order a; !a '' sent")
	command := s.advice()
	namespace := " --namespace=" + s.sh.env["SPEX_NAMESPACE"]
	s.says("deviations "+deviationIDs.FindString(command)+namespace, cli.ExitOK, command+namespace)
	s.says(command, cli.ExitOK, "1 finished instance will move", "kept an older version, such as old")
}

func TestAFalseAlarmTellsABeginningFromAnAdoption(t *testing.T) {
	s := newAlarms(t, startServer(t), alarmingOrder)
	s.steps("!adopt order a old")
	s.says(s.advice(), cli.ExitOK, "!+ begins in old")
	s.steps("!init order b --state old")
	s.says("spec amend --accept 'begin in old'", cli.ExitOK, "+ begins in old")
	s.steps("init order c --state old")
}

func TestAFalseAlarmKeepsTheConditionsThatHeld(t *testing.T) {
	s := newAlarms(t, startServer(t), `transitions: [[new, charge, new]]
data: {amount: number, card: text}
rules:
  - name: joined
    action: charge
    require: has(data.card) && data.amount > 0 && sum.charge.amount + data.amount <= 100
`)
	s.steps("init order gone; !gone charge --data amount=5")
	s.says("instance delete gone", cli.ExitOK)
	command := s.advice()
	s.says(command, cli.ExitFailed, "nothing is changed", "which condition")

	s.steps("init order a; !a charge --data amount=60")
	s.says(command, cli.ExitOK, "no longer requires has(data.card);")
	s.says(command, cli.ExitOK, "unchanged")
	s.steps("a charge --data amount=30; !a charge --data amount=0")
	s.says(command, cli.ExitOK, "no longer requires data.amount > 0;")
	s.says(command, cli.ExitOK, "unchanged")
	s.steps("a charge --data amount=0; !a charge --data amount=11")
	s.says(command, cli.ExitOK, `rule "joined" is switched off`)
}

func TestAFalseAlarmIsOfTheNewestFindingAndItsVersion(t *testing.T) {
	const first = "data.fee > 0 && data.tax > 0"
	s := newAlarms(t, startServer(t), "transitions: [[new, charge, new]]\ndata: {fee: number, tax: number}\nrules: [{name: r, action: charge, require: "+first+"}]\n")
	s.steps("init order a; !a charge --data fee=0 --data tax=1; !a charge --data fee=1 --data tax=0")
	command := s.advice()
	s.write("specs/order.yaml", strings.Replace(s.file(), first, "data.tax > 0 && data.fee > 0 && data.fee < 9", 1))
	s.says("spec apply specs/order.yaml", cli.ExitOK)
	s.says(command, cli.ExitOK, "no longer requires data.tax > 0;")
	s.steps("a charge --data fee=1 --data tax=0; !a charge --data fee=0 --data tax=1")

	s.write("specs/order.yaml", strings.Replace(s.file(), "data.fee > 0", "data.fee >= 1", 1))
	s.says("spec apply specs/order.yaml", cli.ExitOK)
	s.says(command, cli.ExitFailed, "has changed since its newest finding", "!allows this")
}
