//go:build e2e && linux

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// strangerHost returns the host for nodes of other clusters, and creates it at the first call.
func (r *round) strangerHost() *host {
	if r.stranger == nil {
		h, err := r.a.net.add()
		if err != nil {
			r.a.t.Fatal(err)
		}
		r.stranger = h
	}
	return r.stranger
}

// strangerNode prepares a server on that host, with its own data directory.
func (r *round) strangerNode(name string, args ...string) *node {
	h := r.strangerHost()
	nd := &node{name: name, dir: filepath.Join(r.a.dir, name)}
	nd.args = append(append([]string{"server", "--name", name, "--data-dir", nd.dir}, h.settle(nd)...), args...)
	return nd
}

// killStranger kills a node of another cluster and returns its log.
func (r *round) killStranger(nd *node) string {
	if !nd.Running() {
		r.a.t.Errorf("%s ended before the test killed it: %v", nd.name, nd.Err())
	} else {
		r.a.signal(nd, syscall.SIGKILL)
		<-nd.Done()
	}
	text, err := os.ReadFile(filepath.Join(r.a.dir, nd.name+".log"))
	if err != nil {
		r.a.t.Fatal(err)
	}
	return string(text)
}

// checkNoNewNode checks that the cluster still has only its own nodes.
func (r *round) checkNoNewNode(what string) {
	r.a.t.Helper()
	st := r.a.clusterStatus()
	if len(st.GetNodes()) != len(r.a.nodes) {
		r.a.t.Errorf("%s: the cluster lists %v", what, st.GetNodes())
	}
}

// otherName lets a node with another cluster name try to join. The cluster ignores it.
func otherName(r *round, hold time.Duration) func() {
	r.strangers++
	name := fmt.Sprintf("stranger%d", r.strangers)
	nd := r.strangerNode(name, "--cluster", "other", "--join", r.a.join(), "--gossip-keys", r.a.secrets.GossipKeys)
	r.a.start(nd)
	r.note("%s has another cluster's name", name)
	return func() {
		select {
		case line := <-nd.ready:
			r.a.t.Errorf("%s joined a cluster of another name: %s", name, line)
		default:
		}
		r.killStranger(nd)
		r.checkNoNewNode(name)
	}
}

// otherCluster lets a node of another cluster with the same name look for members among our nodes.
// That happens when an address is used again.
func otherCluster(r *round, hold time.Duration) func() {
	r.strangers++
	name := fmt.Sprintf("stranger%d", r.strangers)
	// The stranger has the same secrets, so that only the id of its cluster tells it apart.
	flags := append(r.a.secrets.Flags(), "--expect", "1", "--shards", "1", "--replicas", "1")
	nd := r.strangerNode(name, flags...)
	r.a.start(nd)
	r.a.awaitReady(nd, 60*time.Second)
	r.killStranger(nd)
	nd = r.strangerNode(name, append(flags, "--join", r.a.join())...)
	r.a.start(nd)
	r.note("%s belongs to another cluster of the same name", name)
	return func() {
		// The node serves its own cluster, and logs that it met another one.
		r.a.awaitReady(nd, 60*time.Second)
		own := r.a.connectAs(r.a.secrets.Admin, nd)
		deadline := time.Now().Add(30 * time.Second)
		for {
			text, err := os.ReadFile(filepath.Join(r.a.dir, name+".log"))
			if err != nil {
				r.a.t.Fatal(err)
			}
			if strings.Contains(string(text), "its_cluster_id=") {
				break
			}
			if time.Now().After(deadline) {
				r.a.t.Errorf("%s has not logged that it met another cluster", name)
				break
			}
			wait(50 * time.Millisecond)
		}
		st, err := own.Status(r.a.t.Context(), false)
		if err != nil {
			r.a.t.Fatalf("%s does not serve its own cluster: %v", name, err)
		}
		if st.GetClusterId() == r.a.clusterStatus().GetClusterId() || len(st.GetNodes()) != 1 {
			r.a.t.Errorf("%s is in the cluster %s with %v", name, st.GetClusterId(), st.GetNodes())
		}
		r.killStranger(nd)
		r.checkNoNewNode(name)
	}
}
