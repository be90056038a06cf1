//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/spexio/spex/internal/testkit/launch"
)

type options struct {
	turns       int
	duration    time.Duration
	rows        string
	dir         string
	spex        string
	profiles    string
	etcd        string
	flags       string
	beside      string
	besideFlags string
	orders      string
	load        int
	keep        string
	growth      bool
	shop        int
	underWay    int
	nodes       int
	together    bool
	headline    bool
}

func main() {
	// Linux kills the children when the thread that started them ends: see cluster.command.
	runtime.LockOSThread()
	var o options
	flag.IntVar(&o.turns, "turns", 5, "how often to measure each system; the table has medians and ranges")
	flag.DurationVar(&o.duration, "duration", 2*time.Second, "how long each load lasts")
	flag.StringVar(&o.rows, "rows", "", "the loads to measure, comma separated; "+summary+": those of the first table (default "+strings.Join(rowNames(), ",")+")")
	flag.StringVar(&o.dir, "dir", os.TempDir(), "where to create the temporary directory with all data")
	flag.StringVar(&o.etcd, "etcd", "etcd", "the etcd `program`; empty for none")
	flag.StringVar(&o.flags, "server-flags", "", "more flags for the Spex servers, for example '--shards 4'")
	flag.StringVar(&o.beside, "beside", "", "another spex `program` to measure too")
	flag.StringVar(&o.besideFlags, "beside-flags", "", "more flags for the servers of --beside; without --beside, this build runs with them too")
	flag.StringVar(&o.spex, "spex", "", "the spex `program` to measure (default: build it)")
	flag.StringVar(&o.profiles, "profiles", "", "`directory` for a CPU profile of each Spex server, row and turn; profiling slows the servers a little")
	flag.StringVar(&o.orders, "orders", "", "measure one server with each of these `numbers` of orders, comma separated; then --rows takes "+strings.Join(sizeRowNames(), ",")+" (default all but the last)")
	flag.IntVar(&o.load, "load", 40_000, "with --orders: the `number` of new orders of a turn")
	flag.StringVar(&o.keep, "keep", "", "with --orders: a `directory` beside --dir in which filled servers stay for later runs")
	flag.BoolVar(&o.growth, "growth", false, "measure idle shards, splits and a cluster that grows; then --rows takes "+strings.Join(growthRows, ",")+", and --orders the sizes that split")
	flag.IntVar(&o.shop, "shop", 0, "measure how spex ingest adopts this `number` of orders with their child rows, and follows keys")
	flag.IntVar(&o.underWay, "under-way", 30_000, "the `number` of orders that the rows with orders keep under way")
	flag.IntVar(&o.nodes, "nodes", members, "the `number` of Spex servers that take the loads, by default with two shards each; etcd keeps three")
	flag.BoolVar(&o.together, "together", false, "load this build and --beside at the same time, which compares their processor time more exactly")
	flag.BoolVar(&o.headline, "headline", false, "measure the rows of the summary, and then the memory of a server with ten million orders")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := compare(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

// compare measures everything and prints the table. When a system fails in one turn, compare goes on with
// the next system, and returns an error at the end.
func compare(ctx context.Context, o options) (err error) {
	if flag.NArg() > 0 || min(o.turns, o.nodes) < 1 || o.duration <= 0 {
		return errors.New("compare takes flags only, and --turns, --nodes and --duration above zero")
	}
	dir, err := os.MkdirTemp(o.dir, "spex-compare-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	warnAboutMemory(dir)
	if o.dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	if o.shop > 0 {
		return compareShop(ctx, o)
	}
	if o.growth {
		return compareGrowth(ctx, o)
	}
	if o.headline {
		loads, sizes := o, o
		loads.rows = summary
		sizes.rows, sizes.orders, sizes.turns, sizes.beside, sizes.besideFlags = "active,cold,memory,limit", cmp.Or(o.orders, "10000000"), 1, "", ""
		return errors.Join(compareLoads(ctx, loads), compareSizes(ctx, sizes))
	}
	if o.orders != "" {
		return compareSizes(ctx, o)
	}
	return compareLoads(ctx, o)
}

func compareSizes(ctx context.Context, o options) error {
	o.etcd = ""
	b, err := newSizeRun(o)
	if err != nil {
		return err
	}
	systems, err := prepare(ctx, o)
	if err != nil {
		return err
	}
	err = b.run(ctx, systems)
	if len(b.found) > 0 {
		fmt.Printf("Median (lowest to highest) of %d turns of %s orders, %d cores, %s.\n\n", o.turns, thousands(float64(o.load)), runtime.NumCPU(), runtime.Version())
		fmt.Print(b.found.table(b.sizes))
	}
	return errors.Join(append(b.failures, err)...)
}

func compareLoads(ctx context.Context, o options) error {
	rows, err := chooseRows(o.rows)
	if err != nil {
		return err
	}
	systems, err := prepare(ctx, o)
	if err != nil {
		return err
	}
	found := results{}
	failed := 0
	for turn := range o.turns {
		if o.together {
			logf("turn %d of %d", turn+1, o.turns)
			if err := measureTogether(ctx, systems, rows, o, turn, found); err != nil {
				return err
			}
			continue
		}
		for i := range systems {
			// Another system begins each turn.
			s := systems[(turn+i)%len(systems)]
			logf("turn %d of %d: %s", turn+1, o.turns, s.name)
			err := measure(ctx, s, rows, o, turn, found)
			if ctx.Err() != nil {
				return errors.New("interrupted")
			}
			if err != nil {
				failed++
				logf("%s failed: %v", s.name, err)
			}
		}
	}
	if len(found) == 0 {
		return errors.New("nothing was measured")
	}
	fmt.Printf("Median (lowest to highest) of %d turns of %s, %d Spex servers, %s orders under way, %d cores, %s. Ratios are taken within each turn.\n\n",
		o.turns, o.duration, o.nodes, thousands(float64(o.underWay)), runtime.NumCPU(), runtime.Version())
	fmt.Println(found.tables(rows, systems))
	if failed > 0 {
		return fmt.Errorf("%d of %d measurements failed, see above", failed, o.turns*len(systems))
	}
	return nil
}

// prepare builds spex and returns the systems to measure.
func prepare(ctx context.Context, o options) ([]*system, error) {
	program, err := launch.Program(ctx, o.spex, filepath.Join(o.dir, "spex"))
	if err != nil {
		return nil, err
	}
	binary, err := locate(program)
	if err != nil {
		return nil, err
	}
	systems := []*system{{name: "Spex", binary: binary, client: binary, ingests: true, flags: strings.Fields(o.flags), profiles: o.profiles, underWay: o.underWay, nodes: o.nodes}}
	if o.beside != "" || o.besideFlags != "" {
		other := &system{name: filepath.Base(cmp.Or(o.beside, "beside")), client: binary, flags: strings.Fields(o.besideFlags), profiles: o.profiles, underWay: o.underWay, nodes: o.nodes}
		if strings.EqualFold(other.name, systems[0].name) {
			other.name = "beside"
		}
		if other.binary, other.benchHelp, err = ask(ctx, cmp.Or(o.beside, binary), "bench", "--help"); err != nil {
			return nil, fmt.Errorf("--beside: %w", err)
		}
		_, _, err = ask(ctx, other.binary, "ingest", "--help")
		other.ingests = err == nil
		systems = append(systems, other)
	}
	if o.etcd == "" || o.together {
		return systems, nil
	}
	etcd, version, err := ask(ctx, o.etcd, "--version")
	if err != nil {
		logf("etcd is left out: %v. Debian's package etcd-server has it, and --etcd takes its path", err)
		return systems, nil
	}
	name, _, _ := strings.Cut(strings.Replace(version, " Version:", "", 1), "\n")
	return append(systems, &system{name: name, binary: etcd, client: binary, isEtcd: true, underWay: o.underWay}), nil
}

// locate returns the absolute path of a program, since it will run in the directory of a cluster.
func locate(program string) (string, error) {
	path, err := exec.LookPath(program)
	if err != nil {
		return "", err
	}
	return filepath.Abs(path)
}

// ask locates a program, and returns what it prints with the arguments.
func ask(ctx context.Context, program string, args ...string) (path, output string, err error) {
	if path, err = locate(program); err != nil {
		return "", "", err
	}
	out, err := exec.CommandContext(ctx, path, args...).Output()
	return path, string(out), err
}

// warnAboutMemory logs a warning if a directory is not on a disk: a sync costs nothing in memory.
func warnAboutMemory(dir string) {
	const tmpfs = 0x01021994
	var fs syscall.Statfs_t
	if err := syscall.Statfs(dir, &fs); err == nil && fs.Type == tmpfs {
		logf("warning: %s is in memory, where a sync costs nothing: choose a disk with --dir", dir)
	}
}

func logf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, time.Now().Format("15:04:05 ")+format+"\n", args...)
}
