//go:build e2e

package e2e

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/testkit/busy"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var walletDuration = flag.Duration("wallet.duration", 2*time.Minute, "how long the clients of TestABusyWallet write")

const (
	busyWalletID = "wallet-1"
	// walletWriters take walletRate steps a second in all.
	walletWriters, walletRate = 8, 200
	// orderPatience is how long a write of an order beside the wallet may take.
	orderPatience = 5 * time.Second
)

const orderBesideWallet = `name: order
model: specification
transitions:
  - [new, pay, paid]
  - [paid, ship, shipped]
`

// Eight processes with the Python client write one wallet, without versions and with the default event times. Orders go to the same
// shard meanwhile. Spex stores every step, and finds the one wrong balance and nothing else.
func TestABusyWallet(t *testing.T) {
	skipIfShort(t)
	if exec.Command("python3", "-c", "import sys; assert sys.version_info >= (3, 10)").Run() != nil {
		t.Skip("NOT TESTED: the writers need python3, 3.10 or later")
	}
	w := openBusyWallet(t)
	stepsEach := int(walletDuration.Seconds() * walletRate / walletWriters)

	writing, stop := context.WithCancel(t.Context())
	var orders sync.WaitGroup
	defer orders.Wait()
	defer stop()
	orders.Go(func() { w.takeOrders(writing) })
	began := time.Now()
	for i, writer := range w.startWriters(stepsEach) {
		if r := writer.wait(); r.code != 0 {
			t.Errorf("writer %d has ended with the status %d: %s", i, r.code, r.stderr)
		}
	}
	t.Logf("%d steps were answered after %s", walletWriters*stepsEach, time.Since(began).Round(time.Millisecond))
	stop()
	orders.Wait()

	const beginningAndOpening = 2
	w.checkInstance(uint64(beginningAndOpening + walletWriters*stepsEach))
	w.checkList()
	w.spex.awaitAgreement(time.Minute)
}

// A busyWallet is an open wallet, and three nodes with one shard that watch it.
type busyWallet struct {
	*testing.T
	spex   *servers
	client *client.Client
	// urls are the HTTP addresses of the nodes.
	urls        []string
	balanceFile string
}

func openBusyWallet(t *testing.T) *busyWallet {
	w := &busyWallet{T: t, spex: newServers(t, 3, "--shards", "1"), balanceFile: filepath.Join(t.TempDir(), "balance")}
	for i, addr := range freePorts(t, len(w.spex.nodes)) {
		nd := w.spex.nodes[i]
		nd.args = append(nd.args, "--http-listen", addr)
		w.urls = append(w.urls, "http://"+addr)
		w.spex.start(nd)
	}
	for _, nd := range w.spex.nodes {
		w.spex.awaitReady(nd, time.Minute)
	}
	applyText(t, w.spex, busy.Balances)
	applyText(t, w.spex, orderBesideWallet)
	w.client = w.spex.dial()

	const balance = "1000000000"
	if err := os.WriteFile(w.balanceFile, []byte(balance), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := w.client.Init(t.Context(), busy.Spec, busyWalletID); err != nil {
		t.Fatal(err)
	}
	if _, err := w.client.Transition(t.Context(), busyWalletID, "open", "", client.WithData(map[string]string{"balance": balance})); err != nil {
		t.Fatal(err)
	}
	return w
}

// startWriters starts processes that end by themselves. The first writes a wrong balance halfway through.
func (w *busyWallet) startWriters(stepsEach int) (writers []*command) {
	env := []string{"PYTHONPATH=../../sdk/python", "SPEX_URL=" + strings.Join(w.urls, ",")}
	for i := range walletWriters {
		args := []string{
			"-B", "testdata/wallet/writer.py", "--wallet", busyWalletID, "--balance-file", w.balanceFile,
			"--steps", fmt.Sprint(stepsEach), "--seconds", fmt.Sprint(walletDuration.Seconds()), "--seed", fmt.Sprint(runSeed, "-", i),
		}
		if i == 0 {
			args = append(args, "--wrong-step", fmt.Sprint(stepsEach/2))
		}
		writers = append(writers, startCommand(w.T, "python3", env, args...))
	}
	return writers
}

// takeOrders writes ten correct orders a second until writing ends.
func (w *busyWallet) takeOrders(writing context.Context) {
	var slowest time.Duration
	write := func(id string, call func(context.Context) error) bool {
		ctx, cancel := context.WithTimeout(w.Context(), orderPatience)
		defer cancel()
		began := time.Now()
		err := call(ctx)
		slowest = max(slowest, time.Since(began))
		if err != nil {
			w.Errorf("a write of %s has failed: %v", id, err)
		}
		return err == nil
	}
	n := 0
	for ; writing.Err() == nil; n++ {
		id := fmt.Sprint("order-", n)
		ok := write(id, func(ctx context.Context) error {
			_, err := w.client.Init(ctx, "order", id)
			return err
		})
		for _, action := range []string{"pay", "ship"} {
			ok = ok && write(id, func(ctx context.Context) error {
				_, err := w.client.Transition(ctx, id, action, "")
				return err
			})
		}
		wait(100 * time.Millisecond)
	}
	w.Logf("the slowest write of %d orders took %s", n, slowest.Round(time.Millisecond))
}

// checkInstance fails unless the wallet has all its steps, and is accused.
func (w *busyWallet) checkInstance(steps uint64) {
	resp, err := w.client.Get(w.Context(), busyWalletID)
	if err != nil {
		w.Fatal(err)
	}
	in := resp.GetInstance()
	if in.GetSeq() != steps || in.GetLacksStep() || in.GetConformance() != "forbidden" {
		w.Errorf("the wallet is %s with %d steps, and lacks one: %t; want forbidden with %d", in.GetConformance(), in.GetSeq(), in.GetLacksStep(), steps)
	}
}

// checkList fails unless the only finding is one broken rule of the wallet, and no step is left out. The order of steps may be unknown.
func (w *busyWallet) checkList() {
	resp, err := w.client.FindDeviations(w.Context(), &spexv1.ListDeviationsRequest{OnlyList: true})
	if err != nil {
		w.Fatal(err)
	}
	var listed []string
	for _, d := range resp.GetList() {
		listed = append(listed, fmt.Sprint(d.GetKind(), " ", d.GetLastInstance(), " ", d.GetCount()))
	}
	if want := triage.RuleBroken + " " + busyWalletID + " 1"; len(listed) != 1 || listed[0] != want {
		w.Errorf("the list of deviations has %q, want %q:\n%s", listed, want, w.spex.spex("deviations"))
	} else {
		w.checkIsPlanted(resp.List[0])
	}
	for _, spot := range resp.GetBlindSpots() {
		if spot.GetKind() != triage.OrderUnknown {
			w.Errorf("not checked: %s", spot.GetText())
		}
	}
}

// checkIsPlanted fails unless a deviation is about the wrong cent. Every balance before it ends in 00, and every later one in 01.
func (w *busyWallet) checkIsPlanted(d *spexv1.DeviationInfo) {
	wrongCent := regexp.MustCompile(`: \d+01 == \d+00 [+-] \d+00 is false`)
	if !wrongCent.MatchString(d.GetExplanation()) {
		w.Errorf("another step than the planted one is accused: %s", d.GetExplanation())
	}
}
