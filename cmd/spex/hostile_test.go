package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// hostile is a text that changes colours and the title of a terminal, forges a line and reverses what
// follows.
const hostile = "x\x1b[31mred\x1b]0;title\a\nFORGED\r\u202egnp.exe\u0085\u009b1m"

// allowed is a name that the API accepts, and that reverses what follows.
const allowed = "x\u202egnp.exe"

// startHostile serves an API whose answers have hostile in every text, also in those where a real server
// would refuse it.
func startHostile(t *testing.T) string {
	t.Helper()
	return listen(t, grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error { return answerHostile(stream) }))).Addr()
}

func answerHostile(stream grpc.ServerStream) error {
	name, _ := grpc.MethodFromServerStream(stream)
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(name[1:], "/", ".")))
	if err != nil {
		return err
	}
	method := found.(protoreflect.MethodDescriptor)
	request, err := newMessage(method.Input())
	if err != nil {
		return err
	}
	for {
		if err := stream.RecvMsg(request); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		if method.IsStreamingClient() && method.IsStreamingServer() {
			return refusal(codes.Unavailable, typesv1.Reason_REASON_UNAVAILABLE, "%s", hostile)
		}
		if !method.IsStreamingClient() {
			break
		}
	}
	if r, ok := request.(interface{ GetId() string }); ok && strings.HasPrefix(r.GetId(), "missing") {
		return refusal(codes.NotFound, typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND, "there is no %s", hostile)
	}
	answer, err := newMessage(method.Output())
	if err != nil {
		return err
	}
	fill(answer.ProtoReflect(), 0)
	switch a := answer.(type) {
	case *spexv1.GetSpecificationResponse:
		s := &spec.Specification{Name: allowed, InitialState: allowed, Transitions: []spec.Transition{{From: allowed, Action: allowed, To: "b"}}}
		if a.Data, err = proto.Marshal(s.Proto()); err != nil {
			return err
		}
	case *spexv1.WatchResponse:
		for kind := range typesv1.ReportKind_name {
			r := proto.CloneOf(a.GetReports()[0])
			r.Kind, r.Seq = typesv1.ReportKind(kind), uint64(10+kind)
			a.Reports = append(a.Reports, r)
		}
	case *spexv1.StepResponse:
		if method.Name() == "Transition" {
			a.Held = nil // an answer with a verdict, whose text differs from that of a step that waits
		}
	case *spexv1.ListInstancesResponse:
		a.NextPageToken = ""
	case *spexv1.ListAffectedResponse:
		a.NextPageToken = ""
	case *spexv1.MigrateInstancesResponse:
		a.NextPageToken = ""
	case *spexv1.EraseInstancesResponse:
		a.NextPageToken, a.Failures = "", nil
	case *spexv1.GetHistoryResponse:
		a.NextPageToken = ""
	}
	return stream.SendMsg(answer)
}

func newMessage(d protoreflect.MessageDescriptor) (proto.Message, error) {
	kind, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	if err != nil {
		return nil, err
	}
	return kind.New().Interface(), nil
}

// fill sets all fields of a message, and hostile in each text.
func fill(m protoreflect.Message, depth int) {
	if depth > 6 {
		return
	}
	if m.Descriptor().FullName() == "google.protobuf.Timestamp" || m.Descriptor().FullName() == "google.protobuf.Duration" {
		m.Set(m.Descriptor().Fields().ByName("seconds"), protoreflect.ValueOfInt64(1))
		return
	}
	value := func(f protoreflect.FieldDescriptor, empty func() protoreflect.Value) protoreflect.Value {
		switch f.Kind() {
		case protoreflect.StringKind:
			return protoreflect.ValueOfString(hostile)
		case protoreflect.BytesKind:
			return protoreflect.ValueOfBytes([]byte(hostile))
		case protoreflect.BoolKind:
			return protoreflect.ValueOfBool(true)
		case protoreflect.EnumKind:
			return protoreflect.ValueOfEnum(f.Enum().Values().Get(f.Enum().Values().Len() - 1).Number())
		case protoreflect.Int32Kind:
			return protoreflect.ValueOfInt32(1)
		case protoreflect.Int64Kind:
			return protoreflect.ValueOfInt64(1)
		case protoreflect.Uint32Kind:
			return protoreflect.ValueOfUint32(1)
		case protoreflect.Uint64Kind:
			return protoreflect.ValueOfUint64(1)
		case protoreflect.DoubleKind:
			return protoreflect.ValueOfFloat64(1)
		case protoreflect.MessageKind:
			v := empty()
			fill(v.Message(), depth+1)
			return v
		}
		panic("fill does not know the kind of " + string(f.FullName()))
	}
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch {
		case f.IsMap():
			v := m.Mutable(f).Map()
			v.Set(protoreflect.ValueOfString(hostile).MapKey(), value(f.MapValue(), v.NewValue))
		case f.IsList():
			v := m.Mutable(f).List()
			v.Append(value(f, v.NewElement))
		default:
			m.Set(f, value(f, func() protoreflect.Value { return m.NewField(f) }))
		}
	}
}

// colours are the sequences that the commands themselves write: colours, and those that remove a line of progress.
var colours = regexp.MustCompile(`\x1b\[(0|1|2|31|32|33)m|\r\x1b\[K`)

// checkHarmless fails if an output controls the terminal, or has a line that a user forged.
func checkHarmless(t *testing.T, what, out string, coloured bool) {
	t.Helper()
	if coloured {
		out = colours.ReplaceAllString(out, "")
	}
	for i, r := range out {
		if r != '\n' && unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) {
			t.Errorf("%s has %U at byte %d:\n%q", what, r, i, out)
			return
		}
	}
	if strings.Contains(out, "\nFORGED") {
		t.Errorf("%s has a forged line:\n%s", what, out)
	}
}

// hostileCommands are the arguments of each command that prints what users or servers wrote. FILE, LOG and
// MODEL stand for files with hostile contents.
var hostileCommands = map[string][]string{
	"spex backup create": {"DIR"}, "spex backup list": {"DIR"}, "spex backup verify": {"DIR"}, "spex restore": {"DIR"},
	"spex check":                {"MODEL", "--specs", "FILE"},
	"spex attach":               {allowed, "--out", "DIR"},
	"spex changes":              {},
	"spex ingest drop-slot":     {"MAPPING"},
	"spex ingest release":       {"jobs"},
	"spex ingest":               {"MAPPING", "--dry-run"},
	"spex cluster activate":     {"n1"},
	"spex cluster decommission": {"n1"},
	"spex cluster drain":        {"n1"},
	"spex cluster pause":        {},
	"spex cluster placement":    {"--replicas", "3"},
	"spex cluster plan":         {},
	"spex cluster remove":       {"n1"},
	"spex cluster resume":       {},
	"spex cluster settings":     {},
	"spex cluster shards":       {},
	"spex cluster shrink":       {"--to", "1"},
	"spex cluster status":       {"--state-hash"},
	"spex cluster transfer":     {"1", "n1"},
	"spex cluster upgrade":      {},
	"spex deviations":           {},
	"spex deviations assign":    {"me", "0123456789"},
	"spex deviations instances": {"0123456789"},
	"spex deviations mark":      {"fixed", "0123456789"},
	"spex namespaces":           {},
	"spex diff":                 {"FILE", "MODEL"},
	"spex instance count":       {},
	"spex instance delete":      {"a"},
	"spex instance erase":       {"a"},
	"spex instance get":         {"a"},
	"spex instance init":        {"a", "b"},
	"spex instance list":        {},
	"spex instance adopt":       {"a", "b", "c"},
	"spex instance mock":        {"a", "b", "c"},
	"spex instance transition":  {"a", "b", "c"},
	"spex lts convert":          {"FILE", "-"},
	"spex lts dot":              {"FILE"},
	"spex lts draw":             {"FILE"},
	"spex lts info":             {"FILE"},
	"spex lts minimize":         {"FILE"},
	"spex notify test":          {},
	"spex model accept":         {"a", "b --[c]-> " + allowed, "--owner", "b", "--reason", "c"},
	"spex model deviation":      {"a", "b --[c]-> " + allowed},
	"spex model draw":           {"a"},
	"spex model export":         {"DIR"},
	"spex model get":            {"a"},
	"spex model history":        {"a"},
	"spex model import":         {"MODEL"},
	"spex model learn":          {"a"},
	"spex model list":           {},
	"spex model reject":         {"a", "b --[c]-> " + allowed, "--owner", "b", "--reason", "c"},
	"spex model seal":           {"a"},
	"spex log check":            {"LOG", "FILE", "--actions-only"},
	"spex log info":             {"LOG", "--case", "case", "--activity", "activity"},
	"spex replay":               {"LOG", "--spec", "a", "--case", "case", "--activity", "activity"},
	"spex spec apply":           {"FILE"},
	"spex spec delete":          {"a"},
	"spex spec discover":        {"LOG", "--name", allowed, "--case", "case", "--activity", "activity"},
	"spex spec get":             {"a"},
	"spex spec amend":           {"FILE"},
	"spex spec lint":            {"FILE"},
	"spex spec test":            {"FILE", "RUNS"},
	"spex spec schema":          {},
	"spex spec list":            {},
	"spex spec migrate":         {"a"},
	"spex spec rollout abort":   {"a"},
	"spex spec rollout finish":  {"a"},
	"spex token create":         {"a", "--grant", "reader:*"},
	"spex token list":           {},
	"spex token revoke":         {"a"},
	"spex token whoami":         {},
	"spex version":              {"--server"},
	"spex watch":                {"--limit", "8"},

	"spex refused accept-cluster": {"WAITING"},
	"spex refused discard":        {"WAITING", "--instance", "a"},
	"spex refused list":           {"WAITING"},
	"spex refused send":           {"WAITING"},
}

// ownWords are the commands that print no text of users: they start or break a cluster of their own, or
// write documentation or a new secret.
var ownWords = map[string]bool{
	"spex bench": true, "spex cert": true, "spex completion": true, "spex dev": true, "spex docs": true, "spex drill": true, "spex recover": true, "spex server": true, "spex token generate": true,
	"spex outbox": true, // its rows need a database: see TestRefusedRowsAreHarmlessOnATerminal
}

func hostileFiles(t *testing.T) *strings.Replacer {
	t.Helper()
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	q := func(s string) string { b, _ := json.Marshal(s); return string(b) }
	return strings.NewReplacer(
		"FILE", write("\x1b[31m.yaml", fmt.Sprintf("name: %s\nmodel: learned\ninitial_state: %s\ntransitions:\n- {from: %[2]s, action: %[3]s, to: b}\n", q("a"), q(allowed), q(allowed))),
		"RUNS", write("\x1b[31m.trace", fmt.Sprintf("# \x1b[31m\ncorrect\n%q x=%q -> %[1]q\n", allowed, hostile)),
		"MODEL", write("m.spex", "Elixir.a\nLearning mode: false\nnil --[__initialisation__]-> "+allowed+"\n"),
		"LOG", write("log.csv", "case,activity\n1,"+allowed+"\n1,\"a\x1b[31m\nFORGED\"\n"),
		"MAPPING", write("mapping.yaml", fmt.Sprintf("name: m\nsource: {jsonl: {file: %s}}\nsteps: [{spec: a, id: e.id, state: e.id, data: {x: e.x}}]",
			q(write("\x1b[31m.jsonl", fmt.Sprintf(`{"id":%s,"x":%s}`+"\n"+`{%[2]s:1}`+"\n"+`{"id":%[2]s}`, q(allowed), q(hostile)))))),
		"WAITING", refusedSteps(t, hostile),
		"DIR", filepath.Join(dir, "out"),
	)
}

// No command lets a text of users or servers control the terminal, forge a line, or change the JSON.
func TestHostileText(t *testing.T) {
	addr := startHostile(t)
	files := hostileFiles(t)
	sh := newShell(nil)
	sh.env["SPEX_ADDR"] = addr
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		path := c.CommandPath()
		if ownWords[path] || c.Name() == "help" {
			return
		}
		for _, sub := range c.Commands() {
			visit(sub)
		}
		args, ok := hostileCommands[path]
		if c.HasSubCommands() && !ok {
			return
		}
		if !ok {
			t.Errorf("%s is neither in hostileCommands nor in ownWords", path)
			return
		}
		line := strings.Fields(path)[1:]
		for _, arg := range args {
			line = append(line, files.Replace(arg))
		}
		t.Run(path, func(t *testing.T) {
			for _, tty := range []bool{false, true} {
				sh.tty, sh.person = tty, tty
				status := sh.run(t, append(line, "--timeout", "2s")...)
				if status == cli.ExitUsage {
					t.Fatalf("wrong arguments: %s", sh.stderr.String())
				}
				checkHarmless(t, "stderr", sh.stderr.String(), true)
				if tty || !documents[path] {
					checkHarmless(t, "stdout", strings.ReplaceAll(sh.stdout.String(), "\t", ""), tty)
				}
			}
			if !documents[path] {
				sh.run(t, append(line, "--timeout", "2s", "-o", "json")...)
				checkHarmless(t, "JSON", sh.stdout.String(), false)
			}
		})
	}
	visit(newRootCommand(&cli.App{Env: func(string) string { return "" }}))
}

// documents are the commands whose output is a document for programs. They get it exactly.
var documents = map[string]bool{
	"spex lts convert": true, "spex lts dot": true, "spex lts minimize": true, "spex spec discover": true, "spex spec get": true,
}

// JSON has the text exactly as the user wrote it.
func TestHostileTextInJSON(t *testing.T) {
	sh := newShell(nil)
	sh.env["SPEX_ADDR"] = startHostile(t)
	sh.mustRun(t, cli.ExitOK, "spec", "list", "-o", "json")
	var specs []struct{ Name string }
	if err := json.Unmarshal(sh.stdout.Bytes(), &specs); err != nil || len(specs) != 1 || specs[0].Name != hostile {
		t.Errorf("%v %q from:\n%s", err, specs, sh.stdout.String())
	}
	if !strings.Contains(sh.stdout.String(), `\u202e`) {
		t.Errorf("a bidi mark is not escaped as \\u202e: %s", sh.stdout.String())
	}
}

// TestCommandsPrintSafely finds commands that print past cli.Printf, which escapes the text of users.
func TestCommandsPrintSafely(t *testing.T) {
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.Name() == "cli" {
			return fs.SkipDir
		}
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		files := token.NewFileSet()
		f, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(f, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			fun, ok := call.Fun.(*ast.SelectorExpr)
			if !ok {
				return true
			}
			on, _ := fun.X.(*ast.Ident)
			name := fun.Sel.Name
			switch {
			case on != nil && on.Name == "fmt" && (strings.HasPrefix(name, "Print") || strings.HasPrefix(name, "Fprint")),
				on != nil && on.Name == "io" && name == "WriteString":
				t.Errorf("%s: %s.%s prints text as it is: use cli.Printf", files.Position(n.Pos()), on.Name, name)
			}
			if to, ok := fun.X.(*ast.SelectorExpr); ok && (to.Sel.Name == "Stdout" || to.Sel.Name == "Stderr") && strings.HasPrefix(name, "Write") {
				t.Errorf("%s: %s.%s prints text as it is: use cli.Printf, or App.WriteDocument", files.Position(n.Pos()), to.Sel.Name, name)
			}
			return true
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
