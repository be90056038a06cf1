//go:build e2e && linux

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

func (s *outboxScene) correctDrill() {
	r := s.drillShop(false)
	if r.code != 0 {
		s.Errorf("exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	if doubles := s.compareWithSQL(); doubles != 0 {
		s.Errorf("the correct shop has %d double payments", doubles)
	}
}

func (s *outboxScene) drillWithBug() {
	r := s.drillShop(true)
	report := decode[drillReport](s.T, r.stdout)
	reported := report.Outside.Count
	for _, fault := range report.Faults {
		reported += fault.Deviations.Count
	}
	doubles := s.compareWithSQL()
	if r.code != 1 || doubles == 0 || reported != doubles {
		s.Errorf("exit status %d and %d deviations, want 1 and the %d double payments\n%s%s", r.code, reported, doubles, r.stdout, r.stderr)
	}
}

// drillShop lets a drill kill two replicas, a job and the relay, while customers buy. It returns when all paid orders are shipped.
func (s *outboxScene) drillShop(withBug bool) result {
	kills := shortOr(8, 100)
	s.must(s.script(s.name, outboxShopTables))
	replicas := freePorts(s.T, 2)
	agents := []*node{
		s.startService("replica-1", outboxService{Listen: replicas[0], ChargesRetries: withBug, KillFile: filepath.Join(s.spex.dir, "kill-replica")}),
		s.startService("replica-2", outboxService{Listen: replicas[1], ChargesRetries: withBug}),
		s.startService("job", outboxService{KillFile: filepath.Join(s.spex.dir, "kill-job")}),
		s.startRelayAgent(),
	}
	stopCustomers := startOutboxCustomers(s.Context(), replicas)
	defer stopCustomers()
	s.await("the first order", func() bool { return s.instance("0").GetState() == "shipped" })

	args := []string{
		"drill", "--no-load", "-o", "json",
		"--faults", "kill", "--count", fmt.Sprint(kills), "--hold", "100ms", "--settle", "500ms",
	}
	for _, agent := range agents {
		args = append(args, "--agent", agent.name+"=http://"+agent.client)
	}
	r := s.spex.startSpex(args...).wait()
	if r.code > 1 {
		s.Fatalf("exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	s.checkKills(decode[drillReport](s.T, r.stdout).Faults, kills)
	stopCustomers()
	s.await("the job to ship all orders", func() bool { return s.count("orders where status = 'paid'") == 0 })
	s.deliver()
	return r
}

func (s *outboxScene) startService(name string, service outboxService) *node {
	service.Database = s.service
	settings, err := json.Marshal(service)
	s.must(err)
	program, err := os.Executable()
	s.must(err)
	var args []string
	if service.KillFile != "" {
		args = []string{"--kill-command", handshake(service.KillFile)}
	}
	return s.startAgent(name, []string{outboxProgram + "=" + string(settings)}, append(args, "--", program)...)
}

// startRelayAgent delays each kill until the relay has read rows. A restarted relay stands by at first, and its kill would show nothing.
func (s *outboxScene) startRelayAgent() *node {
	listen := freePorts(s.T, 1)[0]
	relay := outboxRelay{url: "http://" + listen}
	asks, pid := filepath.Join(s.spex.dir, "kill-relay"), filepath.Join(s.spex.dir, "relay.pid")
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for s.Context().Err() == nil {
			_, err := os.Stat(asks)
			if err == nil && relay.metric("records_total") > 0 {
				_ = os.Remove(asks) // if the file stays, the kill fails
			}
			wait(50 * time.Millisecond)
		}
	})
	s.Cleanup(watcher.Wait)
	return s.startAgent("relay", nil, "--kill-command", fmt.Sprintf("%s; kill -9 $(cat %q)", handshake(asks), pid),
		"--", "sh", "-c", `echo $$ >"$0"; exec "$@"`, pid, binary, "ingest", "--outbox", "spex_outbox", "--metrics-listen", listen)
}

func (s *outboxScene) startAgent(name string, env []string, args ...string) *node {
	agent := &node{name: name, client: freePorts(s.T, 1)[0], env: slices.Concat(s.spex.env, env)}
	agent.args = append([]string{"drill", "agent", "--listen", agent.client}, args...)
	s.spex.start(agent)
	s.Cleanup(func() { s.spex.terminate(agent, outboxPatience) })
	s.spex.awaitReady(agent, outboxPatience)
	return agent
}

// startOutboxCustomers places and pays orders. A failed request is repeated at the other replica. The result stops the customers.
func startOutboxCustomers(ctx context.Context, replicas []string) func() {
	const customers = 3
	ctx, cancel := context.WithCancel(ctx)
	browser := &http.Client{Timeout: outboxPatience, Transport: &http.Transport{}}
	request := func(action string, order, replica int) {
		for ; ctx.Err() == nil; replica++ {
			resp, err := browser.Post(fmt.Sprintf("http://%s/%s?order=%d", replicas[replica%len(replicas)], action, order), "", nil)
			if err == nil {
				_ = resp.Body.Close()
			}
			if err == nil && resp.StatusCode == http.StatusOK {
				return
			}
			wait(5 * time.Millisecond)
		}
	}
	var running sync.WaitGroup
	for first := range customers {
		running.Go(func() {
			for order := first; ctx.Err() == nil; order += customers {
				request("begin", order, order)
				request("pay", order, order+1)
				wait(100 * time.Millisecond)
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
		browser.CloseIdleConnections()
	}
}

// checkKills checks that the drill has killed each process, and that the database has the last commit of many killed processes.
func (s *outboxScene) checkKills(faults []drillFault, want int) {
	committed := s.column("select pid from last_commits")
	victims := map[string]int{}
	afterCommit := 0
	for _, fault := range faults {
		if fault.Error != nil || fault.Proof == nil {
			text, _ := json.Marshal(fault) // it was read from JSON
			s.Fatalf("a kill has failed: %s", text)
		}
		var pid string
		_, err := fmt.Sscanf(*fault.Proof, "process %s was killed", &pid)
		s.must(err)
		victims[fault.Node]++
		if slices.Contains(committed, pid) {
			afterCommit++
		}
	}
	s.Logf("kills: %v, of which %d came right after a commit", victims, afterCommit)
	if len(faults) != want || len(victims) != 4 || afterCommit < want/3 {
		s.Errorf("want %d kills of 4 programs, and a third of the kills right after a commit", want)
	}
}

// compareWithSQL checks that Spex has each step of the shop's tables once, and accuses exactly the double payments. It returns their number.
func (s *outboxScene) compareWithSQL() int {
	orders := s.column("select concat(id, ' ', status, ' ', count(order_id)) from orders left join payments on order_id = id group by id, status")
	doubles := 0
	for _, order := range orders {
		var id, status string
		var payments int
		_, err := fmt.Sscan(order, &id, &status, &payments)
		s.must(err)
		var want []string
		if payments > 0 {
			want = append([]string{"pay"}, slices.Repeat([]string{"pay!"}, payments-1)...)
			doubles += payments - 1
		}
		if status == "shipped" {
			want = append(want, "ship")
		}
		got := strings.Fields(s.story(id))
		slices.Sort(got) // a second payment comes before or after the shipment
		if !slices.Equal(got, want) {
			s.Errorf("order %s has the steps %q, want %q", id, got, want)
		}
	}
	s.Logf("%d orders with %d double payments", len(orders), doubles)
	s.wantAccusations(doubles)
	s.wantKept()
	s.awaitAllChecked()
	return doubles
}
