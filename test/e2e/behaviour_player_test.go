//go:build e2e

package e2e

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidwall/gjson"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
)

// casePatience only ends a case that hangs.
const casePatience = 2 * time.Minute

// playerToken is the same for all players, since answers name its id.
var playerToken = "spex_operator_" + strings.Repeat("a", 52)

// A player plays the cases of one script with one program, which has a server and a directory of its own.
type player struct {
	servers *servers
	dir     string
	conn    *grpc.ClientConn
	// variables are the whole environment of commands, and are replaced in requests.
	variables map[string]string
}

// A reply is the answer to a case. Its status and its body are compared.
type reply struct {
	status    string
	body      any
	succeeded bool
	stderr    string
}

func startPlayer(t *testing.T, program string) *player {
	dir, bin, address := t.TempDir(), t.TempDir(), freePorts(t, 1)[0]
	tokenFile := filepath.Join(bin, "token")
	absolute, err := filepath.Abs(program)
	err = errors.Join(err,
		os.Symlink(absolute, filepath.Join(bin, "spex")),
		os.WriteFile(tokenFile, []byte(playerToken), 0o600),
		os.CopyFS(dir, os.DirFS(behaviourDir+"/files")),
		os.CopyFS(filepath.Join(dir, "queues"), os.DirFS("testdata/queues")))
	if err != nil {
		t.Fatal(err)
	}
	// With one shard, lists and reports have one order.
	s := newServers(t, 1, "--shards", "1", "--replicas", "1", "--http-listen", address, "--auth", "on", "--admin-token-file", tokenFile)
	nd := s.nodes[0]
	nd.binary = program
	s.start(nd)
	conn, err := grpc.NewClient(nd.client, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &player{servers: s, dir: dir, conn: conn, variables: map[string]string{
		"PATH": bin + ":" + os.Getenv("PATH"), "HOME": dir, "TMPDIR": bin, "TZ": "UTC",
		"SPEX_ADDR": nd.client, "SPEX_URL": "http://" + address, "SPEX_TOKEN": playerToken,
		"SPEX_SPACE_LOW": "0", "SPEX_SPACE_STOP": "0", "SPEX_MEMORY_LOW": "0", // as in TestMain
		"GOGC": "800", // a command starts faster
	}}
}

func (p *player) awaitServer() { p.servers.awaitReady(p.servers.nodes[0], casePatience) }

// play returns an error if the case is malformed or gets no answer.
func (p *player) play(c paragraph) (reply, error) {
	if name, isFile := strings.CutPrefix(c.head, "file "); isFile {
		return reply{}, os.WriteFile(filepath.Join(p.dir, name), []byte(strings.Join(c.lines, "\n")+"\n"), 0o600)
	}
	for _, line := range c.lines {
		keyword, _, _ := strings.Cut(line, " ")
		if !slices.Contains([]string{"header", "until", "keep", "only", "varies"}, keyword) {
			return reply{}, fmt.Errorf("unknown option %q", line)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), casePatience)
	defer cancel()
	r, err := p.ask(ctx, c)
	find := func(path string) gjson.Result { return gjson.Get(jsonText(r.body), path) }
	lacks := func(path string) bool { return !find(path).Exists() }
	for r.succeeded && slices.ContainsFunc(c.options("until"), lacks) {
		wait(50 * time.Millisecond)
		r, err = p.ask(ctx, c)
	}
	if err = errors.Join(err, ctx.Err()); err != nil {
		return r, err
	}
	for _, option := range c.options("keep") {
		name, path, _ := strings.Cut(option, " ")
		if lacks(path) {
			return r, fmt.Errorf("%s, without %s: %s %s", r.status, path, jsonText(r.body), r.stderr)
		}
		p.variables[name] = find(path).String()
	}
	for _, option := range c.options("only") {
		selected := map[string]any{}
		for path := range strings.FieldsSeq(option) {
			if lacks(path) {
				return r, fmt.Errorf("%s, without %s: %s %s", r.status, path, jsonText(r.body), r.stderr)
			}
			selected[path] = parseOutput(find(path).Raw)
		}
		r.body = selected
	}
	return r, nil
}

func (p *player) ask(ctx context.Context, c paragraph) (reply, error) {
	kind, rest, _ := strings.Cut(c.head, " ")
	switch kind {
	case "$":
		return p.shell(ctx, rest)
	case "spex":
		return p.shell(ctx, "spex -o json "+rest)
	}
	target, body, _ := strings.Cut(p.expand(withNamespace(rest)), " ")
	if name, inFile := strings.CutPrefix(body, "@"); inFile {
		content, err := os.ReadFile(filepath.Join(p.dir, name))
		if err != nil {
			return reply{}, err
		}
		body = string(content)
	}
	header := http.Header{"Authorization": {"Bearer " + p.variables["SPEX_TOKEN"]}, "Content-Type": {"application/json"}}
	for _, option := range c.options("header") {
		name, value, _ := strings.Cut(p.expand(option), ":")
		header.Set(name, strings.TrimSpace(value))
	}
	if kind == "grpc" {
		return p.call(metadata.AppendToOutgoingContext(ctx, "authorization", header.Get("Authorization")), target, body)
	}
	return p.request(ctx, kind, target, header, body)
}

func withNamespace(line string) string {
	return strings.Replace(line, "~/", "/v1/namespaces/default/", 1)
}

func (p *player) expand(text string) string {
	return os.Expand(text, func(name string) string { return p.variables[name] })
}

func (p *player) shell(ctx context.Context, line string) (reply, error) {
	c := &command{cmd: exec.CommandContext(ctx, "sh", "-c", line)}
	c.cmd.Dir, c.cmd.Stdout, c.cmd.Stderr = p.dir, &c.stdout, &c.stderr
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.cmd.Cancel = func() error { return syscall.Kill(-c.cmd.Process.Pid, syscall.SIGKILL) }
	for name, value := range p.variables {
		c.cmd.Env = append(c.cmd.Env, name+"="+value)
	}
	if err := c.cmd.Start(); err != nil {
		return reply{}, err
	}
	r := c.wait()
	body := parseOutput(strings.ReplaceAll(r.stdout, p.dir, "."))
	return reply{status: fmt.Sprint("exit ", r.code), body: body, succeeded: r.code == 0, stderr: r.stderr}, nil
}

func (p *player) request(ctx context.Context, method, path string, header http.Header, body string) (reply, error) {
	if !strings.HasPrefix(path, "/") {
		return reply{}, errors.New("the line is neither a command nor a request with a path")
	}
	req, err := http.NewRequestWithContext(ctx, method, p.variables["SPEX_URL"]+path, strings.NewReader(body))
	if err != nil {
		return reply{}, err
	}
	req.Header, req.Close = header, true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return reply{}, err
	}
	defer resp.Body.Close()
	var content []byte
	if strings.Contains(path, ":watch") && resp.StatusCode == http.StatusOK {
		content, err = firstReport(resp.Body)
	} else {
		content, err = io.ReadAll(resp.Body)
	}
	status := fmt.Sprint("status ", resp.StatusCode, " ", resp.Header.Get("Content-Type"))
	return reply{status: status, body: parseOutput(string(content)), succeeded: resp.StatusCode == http.StatusOK}, err
}

// firstReport reads a watch, which never ends, up to the first line with a report.
func firstReport(watch io.Reader) ([]byte, error) {
	lines := bufio.NewReader(watch)
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil || bytes.Contains(line, []byte("REPORT_KIND_")) {
			return line, err
		}
	}
}

// call sends one message over gRPC, and reads all responses. A body that is no JSON object is sent as it is.
func (p *player) call(ctx context.Context, name, body string) (reply, error) {
	found, _ := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName("spex.v1." + strings.ReplaceAll(name, "/", ".")))
	method, ok := found.(protoreflect.MethodDescriptor)
	if !ok {
		return reply{}, fmt.Errorf("there is no method %s", name)
	}
	req := dynamicpb.NewMessage(method.Input())
	if !strings.HasPrefix(body, "{") {
		req.SetUnknown([]byte(body))
	} else if err := protojson.Unmarshal([]byte(body), req); err != nil {
		return reply{}, err
	}
	stream, err := p.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/spex.v1."+name)
	if err != nil {
		return reply{}, err
	}
	_ = stream.SendMsg(req) // RecvMsg returns the status
	_ = stream.CloseSend()
	format := protojson.MarshalOptions{UseProtoNames: true}
	var responses strings.Builder
	for {
		resp := dynamicpb.NewMessage(method.Output())
		err := stream.RecvMsg(resp)
		if err == io.EOF {
			return reply{status: "code OK", body: parseOutput(responses.String()), succeeded: true}, nil
		}
		if err != nil {
			failure := grpcstatus.Convert(err)
			return reply{status: "code " + failure.Code().String(), body: parseOutput(format.Format(failure.Proto()))}, nil
		}
		responses.WriteString(format.Format(resp))
	}
}
