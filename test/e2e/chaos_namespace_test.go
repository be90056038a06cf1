//go:build e2e && linux

package e2e

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
)

// Environment variables of the process in which a test runs again with its own network.
const (
	envNetwork   = "SPEX_E2E_NETWORK"    // ownNetwork or proxyNetwork, in that process
	envLacks     = "SPEX_E2E_LACKS"      // set if the kernel has no netem
	envBinary    = "SPEX_E2E_BINARY"     // the spex that the first process built
	envFailpoint = "SPEX_E2E_FAILPOINTS" // the spex with failpoints
)

// Values of envNetwork.
const (
	ownNetwork   = "own"   // each node has a network namespace
	proxyNetwork = "proxy" // the nodes share the loopback, and proxies stand between them
)

var chaosProxy = flag.Bool("chaos.proxy", false, "use proxies on the loopback interface even if network namespaces are available")

// inNamespaces reports whether each node has its own network namespace.
func inNamespaces() bool { return os.Getenv(envNetwork) == ownNetwork }

// canDelay reports whether the network can delay packets.
func canDelay() bool { return os.Getenv(envLacks) == "" }

// namespaces returns the attributes of a process that gets its own network namespace. Without root
// the process also gets a user namespace, in which it is root.
func namespaces() *syscall.SysProcAttr {
	a := &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if os.Getuid() != 0 {
		a.Cloneflags |= syscall.CLONE_NEWUSER
		a.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}}
		a.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
	}
	return a
}

// canSeparate returns an error if this machine does not allow the tests to create networks.
func canSeparate() error {
	for _, tool := range []string{"nft", "ip"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("%w (apt-get install iproute2 nftables)", err)
		}
	}
	return tryInNetwork("ip", "link", "add", "spx", "type", "bridge")
}

// tryInNetwork runs a command in a temporary network namespace.
func tryInNetwork(args ...string) error {
	probe := exec.Command(args[0], args[1:]...)
	probe.SysProcAttr = namespaces()
	if out, err := probe.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

// outside describes the process in which a test runs again with its own network.
type outside struct {
	env  []string
	attr *syscall.SysProcAttr
}

// byProxy describes a process whose nodes share the loopback interface.
func byProxy() outside {
	return outside{env: []string{envNetwork + "=" + proxyNetwork, envBinary + "=" + binary}, attr: &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}}
}

// prepareNetwork finds out which kind of network this machine allows, and builds the programs that
// the test needs there.
func prepareNetwork(t *testing.T, build ...func() (string, error)) outside {
	t.Helper()
	o := byProxy()
	err := canSeparate()
	if *chaosProxy {
		err = errors.New("-chaos.proxy")
	}
	if err != nil {
		t.Logf("the nodes share the loopback, with proxies between them: %v", err)
	} else {
		o.env[0], o.attr = envNetwork+"="+ownNetwork, namespaces()
		if err := tryInNetwork("tc", "qdisc", "add", "dev", "lo", "root", "netem", "delay", "1ms"); err != nil {
			t.Logf("NOT TESTED: delays between the nodes, this kernel has no netem (-chaos.proxy does without): %v", err)
			o.env = append(o.env, envLacks+"=netem")
		}
	}
	for _, f := range build {
		path, err := f()
		if err != nil {
			t.Fatal(err)
		}
		o.env = append(o.env, envFailpoint+"="+path)
	}
	return o
}

// run runs a test again in a process with its own network, and waits for it. Each line of its
// output becomes output of t, with the prefix.
func (o outside) run(t *testing.T, test, prefix string, flags ...string) {
	t.Helper()
	cmd := exec.Command("/proc/self/exe", append(append(passedFlags(), "-test.run="+exactly(test), "-test.v"), flags...)...)
	cmd.Env = append(os.Environ(), o.env...)
	cmd.SysProcAttr = o.attr
	out, in := io.Pipe()
	cmd.Stdout, cmd.Stderr = in, in
	printed := make(chan struct{})
	go func() {
		defer close(printed)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			// Not to the standard output, where go test gives a line to whichever parallel test spoke last.
			// The bar keeps tools from taking these lines for results of this process.
			fmt.Fprintln(t.Output(), "| "+prefix+lines.Text())
		}
	}()
	// Pdeathsig is sent when the thread that started the process ends, so keep this thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	err := cmd.Run()
	_ = in.Close()
	<-printed
	if err != nil {
		t.Fatalf("%s%s in its own network: %v", prefix, test, err)
	}
}

// inside reports whether this is the process with the network for the test.
func inside() bool { return os.Getenv(envNetwork) != "" }

// inNetwork runs the calling test again in a process with its own network, and returns true only in
// that process. There the test may create bridges and rules, and choose addresses and ports:
// nothing affects the machine, and everything ends with the process. If the machine does not allow
// that, the nodes share the loopback interface, with proxies between them. The programs in "build"
// are built before.
func inNetwork(t *testing.T, build ...func() (string, error)) bool {
	t.Helper()
	if !inside() {
		prepareNetwork(t, build...).run(t, t.Name(), "")
		return false
	}
	return true
}

// passedFlags returns the flags that are passed on to that process.
func passedFlags() []string {
	var flags []string
	flag.Visit(func(f *flag.Flag) {
		switch f.Name {
		case "test.run", "test.v", "test.testlogfile", "test.coverprofile", "test.gocoverdir":
		default:
			flags = append(flags, "-"+f.Name+"="+f.Value.String())
		}
	})
	return flags
}

// space is a network namespace. A locked thread keeps it alive, and ends with it.
type space struct {
	tid  int
	jobs chan func()
}

func newSpace() (*space, error) {
	s := &space{jobs: make(chan func())}
	born := make(chan error)
	go func() {
		// The thread stays locked: it is in the namespace, and must not run other goroutines.
		runtime.LockOSThread()
		if err := syscall.Unshare(syscall.CLONE_NEWNET); err != nil {
			born <- fmt.Errorf("make a network namespace: %w", err)
			return
		}
		s.tid = syscall.Gettid()
		born <- nil
		for job := range s.jobs {
			job()
		}
	}()
	if err := <-born; err != nil {
		return nil, err
	}
	return s, nil
}

// close ends the thread, and so every process that was started in the namespace.
func (s *space) close() { close(s.jobs) }

// startProcess starts a process in the namespace.
func (s *space) startProcess(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	done := make(chan error, 1)
	s.jobs <- func() { done <- cmd.Start() }
	return <-done
}

// run runs a command in the namespace with this text as its input, and waits for it. A nil space is
// the namespace of the test.
func (s *space) run(text string, args ...string) error {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdin = strings.NewReader(text)
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	start := cmd.Start
	if s != nil {
		start = func() error { return s.startProcess(cmd) }
	}
	err := start()
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return fmt.Errorf("%s: %w\n%s%s", strings.Join(args, " "), err, out.String(), text)
	}
	return nil
}
