//go:build e2e && linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/testkit/pgtest"
)

// database is a PostgreSQL server beside a Spex node, and a directory for the commands of their user.
type database struct {
	*testing.T
	*pgtest.Server
	spex *servers
	home string
	// patience is how long await waits.
	patience time.Duration
}

func startDatabase(t *testing.T) *database {
	return databaseBeside(t, startPostgres(t), startServers(t, 1))
}

func startPostgres(t *testing.T, settings ...string) *pgtest.Server {
	server, err := pgtest.New(settings...)
	if errors.Is(err, pgtest.ErrNotInstalled) {
		t.Skip("NOT TESTED:", err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
	return server
}

func databaseBeside(t *testing.T, server *pgtest.Server, spex *servers) *database {
	return &database{T: t, Server: server, spex: spex, home: spex.dir, patience: 90 * time.Second}
}

func (d *database) sql(format string, args ...any) [][]string {
	d.Helper()
	rows, err := d.Exec("postgres", fmt.Sprintf(format, args...))
	if err != nil {
		d.Fatalf("%s: %v", format, err)
	}
	return rows
}

func (d *database) write(name, text string) string {
	d.Helper()
	path := filepath.Join(d.home, name)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		d.Fatal(err)
	}
	return path
}

func (d *database) await(what string, ok func() bool) {
	d.Helper()
	for began := time.Now(); !ok(); wait(50 * time.Millisecond) {
		if time.Since(began) > d.patience {
			d.Fatalf("waited in vain for %s", what)
		}
	}
}

// settle waits until Spex has every change so far. The slot must stream: it is also active while the server copies it to its name.
func (d *database) settle() {
	d.Helper()
	end := d.sql("select pg_current_wal_flush_lsn()")[0][0]
	d.await("the slot to reach "+end, func() bool {
		return len(d.sql("select 1 from pg_replication_slots join pg_stat_replication on pid = active_pid "+
			"where slot_name = 'spex_jobs' and state = 'streaming' and confirmed_flush_lsn >= '%s'", end)) == 1
	})
}

// A shellJob is a command of the user, whose output goes into a file.
type shellJob struct {
	cmd  *exec.Cmd
	file string
	done chan struct{}
}

func (d *database) shell(line string) *shellJob {
	d.Helper()
	out, err := os.CreateTemp(d.home, "output-")
	if err != nil {
		d.Fatal(err)
	}
	defer out.Close()
	j := &shellJob{cmd: exec.Command("sh", "-c", "exec "+line), file: out.Name(), done: make(chan struct{})}
	j.cmd.Dir, j.cmd.Stdout, j.cmd.Stderr = d.home, out, out
	j.cmd.Env = append(os.Environ(), "SPEX_ADDR="+d.spex.nodes[0].client, "DATABASE_URL="+d.URL("postgres"),
		"PATH="+filepath.Dir(binary)+":"+d.Bin+":"+os.Getenv("PATH"))
	if err := j.cmd.Start(); err != nil {
		d.Fatal(err)
	}
	go func() {
		_ = j.cmd.Wait() // ProcessState has the outcome
		close(j.done)
	}()
	d.Cleanup(func() { j.end(syscall.SIGKILL) })
	return j
}

// end reports whether the command still ran.
func (j *shellJob) end(signal syscall.Signal) bool {
	err := j.cmd.Process.Signal(signal)
	<-j.done
	return err == nil
}

func (j *shellJob) output() string {
	text, _ := os.ReadFile(j.file)
	return string(text)
}

// histories returns the states of each instance, and the instances with a step that deviates.
func (d *database) histories() (states map[string][]string, flagged map[string]bool) {
	d.Helper()
	c, ctx := d.spex.dial(), context.Background()
	states, flagged = map[string][]string{}, map[string]bool{}
	for in, err := range c.List(ctx, client.ListFilter{}) {
		if err != nil {
			d.Fatal(err)
		}
		if in.Conformance != client.ConformanceOK && in.Conformance != client.ConformanceUnchecked {
			flagged[in.Id] = true
		}
		for step, err := range c.History(ctx, in.Id) {
			if err != nil {
				d.Fatal(err)
			}
			states[in.Id] = append(states[in.Id], step.State)
		}
	}
	return states, flagged
}

// TestPostgresPage follows docs/postgres.md. A node and a database of the test stand for those of its first block.
func TestPostgresPage(t *testing.T) {
	t.Parallel()
	followPostgresPage(t, "docs/postgres.md", ".", 23)
}

func TestSeveralTablesPage(t *testing.T) {
	t.Parallel()
	followPostgresPage(t, "docs/examples/tables/README.md", "docs/examples/tables", 10)
}

// followPostgresPage runs the commands of a page, of which there are at least so many, in a copy of a directory of the repository.
func followPostgresPage(t *testing.T, name, dir string, commands int) {
	page, err := os.ReadFile("../../" + name)
	if err != nil {
		t.Fatal(err)
	}
	d := startDatabase(t)
	if err := os.CopyFS(filepath.Join(d.home, "docs", "examples"), os.DirFS("../../docs/examples")); err != nil {
		t.Fatal(err)
	}
	d.home = filepath.Join(d.home, dir)
	for _, file := range regexp.MustCompile("(?ms)^```(?:yaml\n#|sql\n--) (\\S+)\n(.*?)^```$").FindAllStringSubmatch(string(page), -1) {
		d.write(file[1], file[2])
	}
	var background *shellJob
	played := 0
	for _, block := range regexp.MustCompile("(?ms)^```console\n\\$ (.*?)^```$").FindAllStringSubmatch(string(page), -1) {
		for entry := range strings.SplitSeq(block[1], "\n$ ") {
			line, shown, _ := strings.Cut(entry, "\n")
			// Three dots stand for any text, and white space for any white space.
			var parts []string
			for part := range strings.SplitSeq(shown, "...") {
				parts = append(parts, strings.Join(strings.Fields(regexp.QuoteMeta(part)), `\s+`))
			}
			want := regexp.MustCompile("(?s)" + strings.Join(parts, ".*"))
			t.Log("$", line)
			played++
			if command, ok := strings.CutSuffix(line, " &"); ok {
				background = d.shell(command)
				d.await(shown, func() bool { return want.MatchString(background.output()) })
				continue
			}
			if line == "kill %1; wait" {
				background.end(syscall.SIGTERM)
				continue
			}
			j := d.shell(line)
			// A person is slower than the way of a change to Spex.
			for tries := 0; ; j, tries = d.shell(line), tries+1 {
				if <-j.done; want.MatchString(j.output()) && (len(strings.Fields(shown)) > 0 || j.cmd.ProcessState.Success()) {
					break
				} else if tries == 100 || !strings.HasPrefix(line, "spex deviations") {
					t.Fatalf("it prints\n%s\nand the page shows\n%s", j.output(), shown)
				}
				wait(200 * time.Millisecond)
			}
		}
	}
	if slots := d.sql("select slot_name from pg_replication_slots"); played < commands || len(slots) > 0 {
		t.Errorf("%d commands have left the slots %v", played, slots)
	}
}

func TestPostgresGapAndTruncate(t *testing.T) {
	t.Parallel()
	d := startDatabase(t)
	d.setUpQueue(0)
	d.spex.spex("spec", "apply", d.write("job.yaml", queueSpec+"timeouts: {active: 1000h}"))
	expectDeletedEarly := func(count int) {
		t.Helper()
		j := d.shell("spex deviations --summary -o json")
		<-j.done
		expectParts(t, j.output(), `"kind": "deleted_early"`, `deleted in the state \"active\"`, fmt.Sprintf(`"deleted_early": %d`, count))
	}
	d.sql("insert into job (state) values ('created'), ('active'), ('active')")
	ingest := d.shell("spex ingest jobs.yaml")
	d.settle()
	ingest.end(syscall.SIGKILL)
	d.await("the slot to be free", func() bool { return len(d.sql("select 1 from pg_replication_slots where active")) == 0 })
	d.sql("select pg_drop_replication_slot('spex_jobs')")
	d.sql(`update job set state = 'active' where id = 1; update job set state = 'completed' where id = 1; delete from job where id = 2;
		insert into job (state) values ('created'); update job set state = 'active' where id = 4`)
	ingest = d.shell("spex ingest jobs.yaml")
	d.settle()
	d.sql("update job set state = 'completed' where id = 3; update job set state = 'created' where id = 4")
	d.settle()
	if got, want := fmt.Sprint(d.histories()), "map[1:[created completed] 3:[active active completed] 4:[active created]] map[4:true]"; got != want {
		t.Errorf("after the gap: %s, want %s", got, want)
	}
	expectDeletedEarly(1)
	d.sql("update job set state = 'active' where id = 4")
	d.sql("truncate job")
	d.settle()
	expectDeletedEarly(2)
	ingest.end(syscall.SIGTERM)
	if states, _ := d.histories(); len(states) > 0 || !regexp.MustCompile(`(?s)gap: changes were lost.*gaps +1`).MatchString(ingest.output()) {
		t.Errorf("after TRUNCATE: %v\n%s", states, ingest.output())
	}
}

// The worst transaction for memory deletes all its rows before it inserts them again.
func TestPostgresTransactionOfAMillionRows(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	const rows = 1_000_000
	d := startDatabase(t)
	d.setUpQueue(0)
	d.patience = 20 * time.Minute
	d.sql("drop trigger record on job; alter table job_all replica identity full")
	ingest := d.shell("spex ingest jobs.yaml -o json")
	d.settle()
	d.sql(`insert into job (id, state, payload) select g, 'created', repeat('x', 200) from generate_series(1, %d) g;
		delete from job; insert into job (id, state) select g, 'active' from generate_series(1, %[1]d) g`, rows)
	d.settle()
	// The peak in the usage of an ended child may be that of its parent.
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", ingest.cmd.Process.Pid))
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	var peak int
	if _, scanned := fmt.Sscan(line, &peak); scanned != nil {
		t.Fatal(err, scanned)
	}
	ingest.end(syscall.SIGTERM)
	t.Logf("peak RSS %d MB, processor time %s", peak>>10, ingest.cmd.ProcessState.UserTime()+ingest.cmd.ProcessState.SystemTime())
	if peak>>10 >= 300 || !regexp.MustCompile(fmt.Sprintf(`"ok": *%d`, 2*rows)).MatchString(ingest.output()) {
		t.Errorf("want less than 300 MB, and %d steps that are ok:\n%s", 2*rows, ingest.output())
	}
}
