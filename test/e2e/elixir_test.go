//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// elixir runs the scripts of docs/examples/elixir with the installed Elixir.
type elixir struct {
	t         *testing.T
	dir, docs string
	url       string
}

// startElixir starts a server for the scripts. It skips the test if Elixir is not installed.
func startElixir(t *testing.T) (*servers, elixir) {
	t.Helper()
	if _, err := exec.LookPath("elixir"); err != nil {
		t.Skip("there is no elixir in the path")
	}
	docs, err := filepath.Abs("../../docs/examples/elixir")
	if err != nil {
		t.Fatal(err)
	}
	port := freePorts(t, 1)[0]
	s := startServers(t, 1, "--shards", "2", "--replicas", "1", "--http-listen", port)
	return s, elixir{t, t.TempDir(), docs, "http://" + port}
}

// elixirEnv returns the environment for Elixir's programs, with further variables.
func elixirEnv(variables ...string) []string {
	// By default, Erlang's schedulers spin and yield while they wait, which makes them crawl on a busy machine.
	env := append(os.Environ(), "LC_ALL=C.UTF-8", "ERL_FLAGS=+sbwt none +sbwtdcpu none +sbwtdio none")
	return append(env, variables...)
}

// run runs elixir in a temporary directory. A script name ending in .exs without a directory means
// a script of the documentation.
func (e elixir) run(args ...string) string {
	e.t.Helper()
	for i, a := range args {
		if strings.HasSuffix(a, ".exs") && filepath.Base(a) == a {
			args[i] = filepath.Join(e.docs, a)
		}
	}
	cmd := exec.Command("elixir", args...)
	cmd.Dir = e.dir
	cmd.Env = elixirEnv("SPEX_URL="+e.url, "DOCS="+e.docs)
	out, err := cmd.CombinedOutput()
	if err != nil {
		e.t.Fatalf("elixir %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// TestElixirExample: the application of the documentation reports its steps to a server.
func TestElixirExample(t *testing.T) {
	t.Parallel()
	s, e := startElixir(t)
	s.spex("spec", "apply", "../../docs/examples/order.yaml")
	ways := []string{"checkout pay ship deliver", "checkout pay ship return", "checkout pay refund", "checkout cancel"}
	for _, way := range shortOr(ways[:1], ways) {
		want := "begin: ok\n" + strings.ReplaceAll(way, " ", ": ok\n") + ": ok\n"
		if out := e.run(append([]string{"shop.exs"}, strings.Fields(way)...)...); out != want {
			t.Errorf("%s gives\n%s", way, out)
		}
	}
	out := e.run("shop.exs", "checkout", "ship", "deliver")
	for _, want := range []string{"checkout: ok\n", `ship: deviation_not_equivalent: Action "ship" from state "pending"`, "deliver: ok\n"} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
}

func TestElixirGivesEvidenceOfOrder(t *testing.T) {
	t.Parallel()
	s, e := startElixir(t)
	s.spex("spec", "apply", "../../docs/examples/order.yaml")
	out := e.run("-r", "load.exs", "-e", `
		{:ok, _} = SpexService.start_link(url: System.fetch_env!("SPEX_URL"))
		:ok = Spex.init_instance(:order, 1)
		early = DateTime.utc_now()
		Spex.transition(1, :ship, :shipped, version: 9)
		Spex.transition(1, :pay, :paid, version: 4)
		Spex.transition(1, :checkout, :pending, time: early)
		IO.inspect(Spex.transition(1, :deliver, :delivered, version: 10))`)
	if out != ":ok\n" {
		t.Errorf("got %s", out)
	}
}

// TestElixirReadsConformance: a step that breaks a rule has the verdict of a correct one.
func TestElixirReadsConformance(t *testing.T) {
	t.Parallel()
	s, e := startElixir(t)
	for name, text := range map[string]string{
		"door.yaml": "{name: door, model: specification, transitions: [[shut, knock, shut]], rules: [{name: once, action: knock, require: count.knock == 0}]}",
		"knock.exs": `
Code.require_file("load.exs", System.fetch_env!("DOCS"))
{:ok, _} = Supervisor.start_link([{SpexService, url: System.fetch_env!("SPEX_URL")}], strategy: :one_for_one)
:ok = SpexService.init_instance("door", 1)
:ok = SpexService.transition(1, :knock, :shut)
{:error, %{reason: :rule_broken, message: message}} = SpexService.transition(1, :knock, :shut)
true = message =~ "once"
`,
	} {
		if err := os.WriteFile(filepath.Join(e.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s.spex("spec", "apply", filepath.Join(e.dir, "door.yaml"))
	e.run(filepath.Join(e.dir, "knock.exs"))
}

// manager calls every function of the library's DistributedInstanceManager.
const manager = `
ExUnit.start(autorun: false)
import ExUnit.Assertions
alias Spex.Errors.{ImplModelError, InstanceError, TransitionError}
url = System.fetch_env!("SPEX_URL")

assert_raise ArgumentError, ~r/distribution_factor is 0/, fn -> Spex.start_link(url: url, distribution_factor: 0) end
{:ok, _} = Supervisor.start_link([Spex.child_spec(url: url, distribution_factor: 3)], strategy: :one_for_one)
assert PartitionSupervisor.partitions(SpexService) == 3
assert Spex.all_instances() == {:ok, []}

assert Spex.init_instance(Door, {:door, "a/1"}, %{floor: 2}) == :ok
assert Spex.transition({:door, "a/1"}, :open, :wide) == :ok
assert Spex.init_instance!(Door, 2) == :ok
assert Spex.transition!(2, :open, :wide) == :ok
assert_raise TransitionError, ~r/"open" from state "wide"/, fn -> Spex.transition!(2, :open, :wide) end
assert_raise InstanceError, fn -> Spex.init_instance!(Door, 2) end
assert Spex.init_instance_async(:lamp, 3, nil, :dark) == :ok
assert Spex.transition_async(3, :switch, :bright) == :ok
assert {:ok, [%{identifier: 3, meta: nil, specification: :lamp, current_state: :bright}]} = Spex.all_instances(:lamp)

assert {:ok, %{specification: Door, identifier: {:door, "a/1"}, current_state: :wide} = door} = Spex.get_instance({:door, "a/1"})
assert door.meta == %{floor: 2}
assert [{:open, :wide, %DateTime{}}, {:__initialisation__, :shut, %DateTime{}}] = door.transitions
assert {:error, %{reason: :instance_identifier_not_found}} = Spex.get_instance(:nobody)

assert Spex.mock_instance!(Door, 2, :shut, %{mocked: true}) == :ok
assert {:ok, %{current_state: :shut, meta: %{mocked: true}}} = Spex.get_instance(2)
assert_raise SpexService.Error, fn -> Spex.mock_instance!(Window, 4, :shut) end

assert {:ok, [%{specification: Door, learning_mode?: false}, %{specification: :lamp, learning_mode?: true} = lamp]} = Spex.all_impl_models()
assert lamp.transitions == MapSet.new([{nil, :__initialisation__, :dark}, {:dark, :switch, :bright}])
assert {:ok, [{"Elixir.Door.spex", _}, {"lamp.spex", file}]} = Spex.export_impl_models()
assert file =~ "Learning mode: true" and file =~ "dark --[switch]-> bright"
File.write!("lamp.spex", file)

ids = fn -> with {:ok, all} <- Spex.all_instances(), do: all |> Enum.map(& &1.identifier) |> Enum.sort() end
assert ids.() == [2, 3, {:door, "a/1"}]
assert Spex.delete_instances(&(&1.current_state == :wide)) == :ok
assert ids.() == [2, 3]
assert Spex.delete_instance(3) == :ok
assert Spex.delete_instance(3) == :ok
assert ids.() == [2]

# An instance that has begun anew since the filter saw it stays.
assert Spex.delete_instances(fn _ -> {Spex.delete_instance(2), Spex.init_instance!(Door, 2)} end) == :ok
assert ids.() == [2]

# Terms come back as they were given, and no argument ends a worker.
workers = PartitionSupervisor.which_children(SpexService)
terms = [:atom, {:a, [1.5]}, ~D[2026-03-01], <<255, 0, 7::112>>, "", "..", "a\nb", [1 | 2], %{}, %{1 => :a, "1" => <<200>>}, self()]
for term <- terms do
  assert Spex.init_instance_async(Door, term, term) == :ok
  assert Spex.transition(term, :knock, :shut) == :ok
  assert {:ok, %Spex.InstanceManager.Instance{identifier: ^term, meta: ^term}} = Spex.get_instance(term)
end
assert_raise ArgumentError, fn -> Spex.transition_async(2, "knock", :shut) end
assert_raise ArgumentError, fn -> Spex.transition(2, nil, :shut) end
assert_raise ArgumentError, fn -> Spex.transition(2, :knock, nil) end
assert {:error, %SpexService.Error{reason: :limit_exceeded}} = Spex.init_instance(Door, :big, String.duplicate("x", 9000))

# Filters see these terms.
Spex.mock_instance!(Door, 2, :shut, %{keep: true})
assert Spex.delete_instances(&(&1.identifier in terms)) == :ok
Spex.init_instance!(Door, :spare)
assert Spex.delete_instances(&(!&1.meta[:keep])) == :ok

# Another identifier with the same text reaches nothing.
assert {:error, %InstanceError{context: %{instance_identifier: "2"}}} = Spex.get_instance("2")
assert {:error, %InstanceError{reason: :instance_identifier_not_found}} = Spex.transition("2", :open, :wide)
assert_raise ArgumentError, fn -> Spex.init_instance(Door, "2") end
assert_raise ArgumentError, fn -> Spex.mock_instance!(Door, "2", :wide) end
assert Spex.delete_instance("2") == :ok

# No filter guesses about the instance of another program.
{:ok, _} = :httpc.request(:post, {url <> "/v1/namespaces/default/instances", [], ~c"application/json", ~s({"spec":"lamp","id":"z"})}, [], [])
assert_raise SpexService.Error, fn -> Spex.delete_instances(fn _ -> true end) end
assert Spex.delete_instance("z") == :ok
assert ids.() == [2]
assert PartitionSupervisor.which_children(SpexService) == workers

assert {:error, %ImplModelError{reason: :impl_model_not_found}} = Spex.init_instance(:safe, :vault)
assert {:error, %TransitionError{context: context}} = Spex.transition(2, :kick, :wide)
assert %{deviating_transition: {:shut, :kick, :wide}, instance: %{identifier: 2, current_state: :wide}} = context
Spex.delete_instance(2)
Spex.init_instance!(Door, 2)

# Lists and histories have more than one page.
for n <- 1..1000, do: Spex.init_instance_async(Door, {:many, n})
assert {:ok, many} = Spex.all_instances(Door)
assert many |> Enum.uniq_by(& &1.identifier) |> length() == 1001
for _ <- 1..1000, do: Spex.transition_async(2, :knock, :shut)
assert {:ok, %{transitions: steps}} = Spex.get_instance(2)
assert {1001, {:__initialisation__, :shut, _}} = {length(steps), List.last(steps)}
`

func TestElixirHasEveryFunction(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	s, e := startElixir(t)
	for name, text := range map[string]string{
		"door.yaml":   "{name: Elixir.Door, model: specification, history_limit: 2000, transitions: [[shut, open, wide], [shut, knock, shut]]}",
		"lamp.yaml":   "{name: lamp, model: learned, transitions: [[unlit, switch, lit]]}",
		"safe.yaml":   "{name: safe, model: learned, on_missing_model: reject, transitions: [[shut, open, wide]]}", // has no model
		"manager.exs": manager,
	} {
		path := filepath.Join(e.dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if filepath.Ext(name) == ".yaml" {
			s.spex("spec", "apply", path)
		}
	}
	if out := e.run("-r", "load.exs", filepath.Join(e.dir, "manager.exs")); out != "" {
		t.Errorf("warnings, or errors of asynchronous calls:\n%s", out)
	}
	s.spex("model", "import", filepath.Join(e.dir, "lamp.spex"))
}

// earlierInstances begins instances as the module did up to release 7fc1694: with text only, and without event times.
const earlierInstances = `
ExUnit.start(autorun: false)
import ExUnit.Assertions
url = System.fetch_env!("SPEX_URL")
{:ok, _} = Spex.start_link(url: url)
for body <- [~S({"spec":"Elixir.Door","id":"{:door, 1}","meta":{"keep":"true"}}), ~S({"spec":"Elixir.Door","id":"2","meta":{}})] do
  {:ok, {{_, 200, _}, _, _}} = :httpc.request(:post, {url <> "/v1/namespaces/default/instances", [], ~c"application/json", body}, [], [])
end
Spex.init_instance!(Door, 3, %{keep: false})

assert Spex.transition({:door, 1}, :open, :wide) == :ok
assert {:ok, %{specification: Door, identifier: {:door, 1}, current_state: :wide} = door} = Spex.get_instance({:door, 1})
assert door.meta == %{"keep" => "true"}
assert [{:open, :wide, %DateTime{}}, {:__initialisation__, :shut, %DateTime{}}] = door.transitions
assert {:error, %{context: %{instance: %{identifier: 2}}}} = Spex.transition(2, :kick, :wide)

assert_raise SpexService.Error, ~r/only as text/, fn -> Spex.delete_instances(&(!&1.meta[:keep])) end
assert {:ok, all} = Spex.all_instances(Door)
assert Map.new(all, &{&1.identifier, &1.meta}) == %{"{:door, 1}" => door.meta, "2" => %{}, 3 => %{keep: false}}
for instance <- all, do: :ok = Spex.delete_instance(instance.identifier)
assert Spex.all_instances() == {:ok, []}
`

func TestElixirReadsEarlierInstances(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	s, e := startElixir(t)
	door := filepath.Join(e.dir, "door.yaml")
	if err := os.WriteFile(door, []byte("{name: Elixir.Door, model: specification, transitions: [[shut, open, wide]]}"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.spex("spec", "apply", door)
	if out := e.run("-r", "load.exs", "-e", earlierInstances); out != "" {
		t.Errorf("warnings:\n%s", out)
	}
}

// library is an application that uses the Elixir library. It has the functions that the library
// generates for a specification.
const library = `
defmodule Shop.Order do
  def transitions, do: [{:new, :checkout, :open}, {:open, :pay, :paid}, {:paid, :ship, :gone}]
  def transition_timeout, do: 86_400_000
  def prune_timeout, do: 3_600_000
  def prunable_states, do: [:away]
end
`

// tables writes the table of the library, and ends without closing it, as an application may do.
const tables = `
name = Spex.InstanceManager.SimpleInstanceManager
File.mkdir!("spex_dets")
{:ok, table} = :dets.open_file(name, file: 'spex_dets/#{name}.dets')

for {id, meta, steps} <- [
      {{:order, 1}, %{customer: "ann \"the\" first", region: :eu}, __initialisation__: :fresh, checkout: :waiting, pay: :paid},
      {"order 2", nil, __initialisation__: :fresh},
      {3, %{}, __initialisation__: :fresh, checkout: :waiting, pay: :paid, ship: :away}
    ] |> Enum.map(fn t -> {elem(t, 0), elem(t, 1), t |> Tuple.to_list() |> Enum.drop(2) |> List.flatten()} end) do
  newest_first = for {{action, state}, n} <- steps |> Enum.with_index() |> Enum.reverse(), do: {action, state, DateTime.add(~U[2026-03-01 09:00:00.000001Z], n)}
  {_, state} = List.last(steps)
  instance = %{__struct__: Spex.InstanceManager.Instance, specification: Shop.Order, identifier: id, meta: meta, current_state: state, transitions: newest_first}
  :ok = :dets.insert(table, {:erlang.phash2(id), instance})
end

:ok = :dets.sync(table)
System.halt(0)
`

// movedApplication is the application after its move to Spex.
const movedApplication = `
Code.require_file("load.exs", System.fetch_env!("DOCS"))
{:ok, _} = Supervisor.start_link([{SpexService, url: System.fetch_env!("SPEX_URL")}], strategy: :one_for_one)
{:ok, %{specification: Shop.Order, meta: %{region: :eu, customer: _}, transitions: steps}} = Spex.get_instance({:order, 1})
true = steps |> List.last() |> elem(0) |> is_atom()
:ok = SpexService.transition({:order, 1}, :ship, :lost)
{:error, %{reason: :run_violation, message: "After" <> _}} = SpexService.transition({:order, 1}, :pay, :paid)
:ok = SpexService.transition_async("order 2", :checkout, :waiting)
:ok = SpexService.transition("order 2", :pay, :paid)
{:error, %{reason: :deviation_not_equivalent}} = SpexService.transition(3, :ship, :away)
`

// TestMovingFromElixir moves a specification, a model and instances from the Elixir library to
// Spex, for an application without the library. Then the instances take further steps.
func TestMovingFromElixir(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	s, e := startElixir(t)
	put := func(name, text string) string {
		t.Helper()
		path := filepath.Join(e.dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	s.spex("spec", "apply", put("order.yaml", e.run("-r", put("order.ex", library), "specification.exs", "Shop.Order")))
	model := put("Elixir.Shop.Order.spex", `Specification: Elixir.Shop.Order
Learning mode: true
Transitions:
nil --[__initialisation__]-> fresh
fresh --[checkout]-> waiting
waiting --[pay]-> paid
paid --[ship]-> away
`)
	s.spex("model", "import", model)
	s.spex("model", "seal", "Elixir.Shop.Order")
	s.spex("model", "seal", "Elixir.Shop.Order") // sealing again is harmless: a model file may seal the model
	e.run(put("tables.exs", tables))
	// The printed command is quoted for a shell.
	replay := strings.ReplaceAll(strings.TrimSpace(e.run("export.exs", "spex_dets")), "'", "")
	args := strings.Fields(replay)
	if len(args) < 3 || args[0] != "spex" || strings.Contains(replay, "\n") {
		t.Fatalf("no command: %s", replay)
	}
	args[2] = filepath.Join(e.dir, args[2])
	type counts struct{ Cases, Events, OK int }
	if got := decode[counts](t, s.spex(append(args[1:], "-o", "json")...)); got != (counts{3, 5, 5}) {
		t.Errorf("replayed %+v", got)
	}
	e.run(put("goes_on.exs", movedApplication))
	type instance struct {
		State string
		Seq   int
		Meta  map[string]string
	}
	for id, want := range map[string]string{
		"{:order, 1}": `{paid 5 map[customer:ann "the" first region:eu]}`, "order 2": "{paid 3 map[]}", "3": "{away 5 map[]}",
	} {
		got := decode[instance](t, s.spex("instance", "get", id, "-o", "json"))
		delete(got.Meta, "__elixir__") // the application has read it
		if fmt.Sprint(got) != want {
			t.Errorf("%s is %v, want %s", id, got, want)
		}
	}
}

// TestElixirMovesToYAML follows the manual for a program that names its states differently from its specification.
func TestElixirMovesToYAML(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	s, e := startElixir(t)
	file := filepath.Join(e.dir, "order.yaml")
	apply := func(text string, flags ...string) result {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return s.startSpex(append([]string{"spec", "apply", file}, flags...)...).wait()
	}
	sell := func(id string) {
		e.run("-r", "load.exs", "-e", `id = "`+id+`"
{:ok, _} = SpexService.start_link(url: System.fetch_env!("SPEX_URL"))
:ok = SpexService.init_instance(Shop.Order, id, nil, :fresh)
for {action, state} <- [checkout: :waiting, pay: :paid, ship: :away], do: :ok = SpexService.transition(id, action, state)`)
	}
	printed := e.run("-e", library+`System.argv(["Shop.Order"]); Code.eval_file("specification.exs", System.fetch_env!("DOCS"))`)
	if r := apply(printed); r.code != 0 {
		t.Fatalf("%+v", r)
	}
	sell("before")

	strict := strings.Replace(printed, "model: learned", "model: specification", 1)
	if r := apply(strings.Replace(strict, `["away"]`, `["gone"]`, 1), "--dry-run"); r.code != 1 || !strings.Contains(r.stdout, "waiting") {
		t.Errorf("the dry run does not warn of the program's names: %+v", r)
	}
	renamed := strings.NewReplacer(`"new"`, `"fresh"`, `"open"`, `"waiting"`, `"gone"`, `"away"`).Replace(strict)
	for _, r := range []result{apply(renamed, "--dry-run"), apply(renamed)} {
		if r.code != 0 {
			t.Fatalf("%+v", r)
		}
	}
	s.spex("spec", "migrate", "Elixir.Shop.Order")
	sell("after")
	s.spex("deviations", "--fail-on-deviation")
}

// TestElixirLeavesACutOffNode: writes and lists find the one node of three that serves them.
func TestElixirLeavesACutOffNode(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	s, e := startElixir(t)
	s.spex("spec", "apply", "../../docs/examples/order.yaml")
	_, e.url = startFronts(t, s.nodes[0].client, strings.TrimPrefix(e.url, "http://"), firstTwoCutOff())
	e.run("-r", "load.exs", "-e", `
{:ok, _} = SpexService.start_link(url: System.fetch_env!("SPEX_URL"))
:ok = SpexService.init_instance("order", 1)
{:ok, [%{identifier: 1}]} = SpexService.all_instances()
`)
}
