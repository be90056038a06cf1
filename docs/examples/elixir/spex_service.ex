defmodule SpexService do
  @moduledoc """
  The functions of the instance managers of the Elixir library Spex, on a Spex service.

  Start it where the library was started. The module `Spex` below passes the calls of the application on:

      children = [{SpexService, url: "http://127.0.0.1:7380"}]

      :ok = Spex.init_instance(Shop.Order, {:order, 17}, %{customer: "ann"})
      :ok = Spex.transition({:order, 17}, :checkout, :pending)

  Calls about one instance arrive in the order in which a process makes them, also asynchronous ones.
  A read sees the calls that the process made before it.

  The options are `:url`, `:namespace`, and `:distribution_factor`: how many calls are under way at a time (64).
  `:url` may name several nodes, separated by commas. The module begins at a random one, and leaves a node that cannot serve it.
  The number of shards belongs to the service: `spex server --shards`.
  """
  require Logger
  alias Spex.Errors.{ImplModelError, InstanceError, TransitionError}
  alias Spex.ImplModel
  alias Spex.InstanceManager.Instance
  alias SpexService.{Error, JSON, Terms}

  @patience_ms 10_000
  @attempt_ms 4_000

  def child_spec(opts), do: %{id: __MODULE__, type: :supervisor, start: {__MODULE__, :start_link, [opts]}}

  def start_link(opts) do
    partitions = Keyword.get(opts, :distribution_factor, 64)

    unless is_integer(partitions) and partitions > 0,
      do: raise(ArgumentError, ":distribution_factor is #{inspect(partitions)}: give a whole number from 1 on")

    {:ok, _} = Application.ensure_all_started(:inets)
    namespace = Keyword.get(opts, :namespace, "default")
    bases = for url <- String.split(Keyword.fetch!(opts, :url), ","), do: String.trim(url) <> "/v1/namespaces/" <> segment(namespace)
    # The counter has how often the workers have left a node.
    :persistent_term.put(__MODULE__, {Enum.shuffle(bases), :atomics.new(1, [])})
    # The service tells the virtual machines of one host apart by this name.
    :persistent_term.put({__MODULE__, :process}, String.to_charlist(Base.encode16(:crypto.strong_rand_bytes(4))))
    PartitionSupervisor.start_link(name: __MODULE__, partitions: partitions, child_spec: {Agent, fn -> nil end})
  end

  def init_instance(spec, id, meta \\ nil, initial_state \\ nil),
    do: in_turn(id, init(spec, id, meta, initial_state))

  def init_instance!(spec, id, meta \\ nil, initial_state \\ nil),
    do: ok!(init_instance(spec, id, meta, initial_state))

  def init_instance_async(spec, id, meta \\ nil, initial_state \\ nil),
    do: later(id, init(spec, id, meta, initial_state))

  @doc """
  Reports a step. Two options give evidence of its order, if you take them while you hold the row of the instance:
  `:version` is the version that the step gave the row, and `:time` is the `DateTime` at which it happened.
  """
  def transition(id, action, state, opts \\ []), do: in_turn(id, step(id, action, state, opts))
  def transition!(id, action, state, opts \\ []), do: ok!(transition(id, action, state, opts))
  def transition_async(id, action, state, opts \\ []), do: later(id, step(id, action, state, opts))

  @doc "Puts an instance into a state without any check, for tests. It replaces an instance with this identifier."
  def mock_instance!(spec, id, state, meta \\ nil) do
    body = %{spec: text(spec), id: text(id), state: Terms.name!(state), meta: Terms.pack(spec, id, meta)}

    mock = fn ->
      case find(id) do
        {:error, %Error{}} = error -> error
        :other -> collision(id)
        _own_or_absent -> post("/instances:mock", body, id)
      end
    end

    ok!(in_turn(id, mock))
  end

  def get_instance(id), do: in_turn(id, fn -> read_own(id) end)

  @doc "Reads every instance with its history, one request each. `spex instance list` is the quicker way to search."
  def all_instances(spec \\ nil) do
    with {:ok, all} <- read_all(spec), do: {:ok, Enum.map(all, &elem(&1, 0))}
  end

  @doc "Returns `:ok` also if there is no such instance."
  def delete_instance(id) do
    case in_turn(id, fn -> find(id) end) do
      {:ok, stored} -> delete(stored)
      {:error, %Error{}} = error -> error
      _other_or_absent -> :ok
    end
  end

  @doc """
  Deletes the instances for which `filter` is true. This is not atomic: all instances are read, tested in the calling process,
  and deleted, even if they have taken a step in between. After an error, the earlier ones stay deleted.

  If an instance is stored only as text, this raises an error and deletes nothing: a filter that expects terms would misjudge it.
  """
  def delete_instances(filter) when is_function(filter, 1) do
    with {:ok, all} <- read_all(nil),
         :ok <- Enum.each(all, fn {_, stored} -> require_terms!(stored) end),
         selected = for({instance, stored} <- all, filter.(instance), do: stored),
         {:ok, []} <- collect(selected, &delete/1),
         do: :ok
  end

  def all_impl_models do
    each_model(fn name ->
      with {:ok, model} <- get("/models/" <> segment(name), []) do
        transitions = MapSet.new(model["transitions"], &{Terms.atom(&1["from"]), Terms.atom(&1["action"]), Terms.atom(&1["to"])})
        learning? = model["info"]["mode"] != "MODEL_MODE_SEALED"
        {:ok, %ImplModel{specification: Terms.atom(name), transitions: transitions, learning_mode?: learning?}}
      end
    end)
  end

  @doc "Returns `{file name, content}` for each model. `spex model import` and `spex check` read these files."
  def export_impl_models do
    each_model(fn name ->
      with {:ok, file} <- request(:get, {"/models/" <> segment(name), [{~c"accept", ~c"text/plain"}]}),
           do: {:ok, {name <> ".spex", file}}
    end)
  end

  @doc "How a term of the application is written in the service, where all names are text."
  defdelegate text(term), to: Terms

  # The calls about one instance go through one process, and so follow each other.
  defp worker(id), do: {:via, PartitionSupervisor, {__MODULE__, text(id)}}

  defp in_turn(id, call) do
    case Agent.get(worker(id), fn _ -> guarded(call) end, :infinity) do
      {:raised, kind, reason, stack} -> :erlang.raise(kind, reason, stack)
      result -> result
    end
  end

  defp later(id, call), do: Agent.cast(worker(id), fn _ -> log(guarded(call), id) end)

  # A worker outlives whatever a call does, since the calls of other processes wait in it.
  defp guarded(call) do
    call.()
  catch
    kind, reason -> {:raised, kind, reason, __STACKTRACE__}
  end

  defp await_earlier_calls do
    for {_, pid, _, _} <- PartitionSupervisor.which_children(__MODULE__), is_pid(pid), do: Agent.get(pid, & &1, :infinity)
  end

  # `init` and `step` convert their arguments in the calling process, and return the call for the worker.
  defp init(spec, id, meta, initial_state) do
    state = if initial_state == nil, do: "", else: Terms.name!(initial_state)
    body = %{spec: text(spec), id: text(id), meta: Terms.pack(spec, id, meta), initial_state: state}

    fn ->
      with {:error, %InstanceError{}} = in_use <- post("/instances", Map.put(body, :event_time, now()), id) do
        if find(id) == :other, do: collision(id), else: in_use
      end
    end
  end

  defp step(id, action, state, opts) do
    body = Enum.into(opts, %{action: Terms.name!(action), to_state: Terms.name!(state)}, &evidence!/1)

    fn ->
      body = Map.put_new(body, :event_time, now())

      case find(id) do
        {:ok, stored} -> post(path(id) <> "/transitions", Map.put(body, :incarnation, stored["incarnation"]), id)
        # The service refuses the step too, and lists it as not checked.
        {:error, %InstanceError{}} -> post(path(id) <> "/transitions", body, id)
        :other -> not_found(id)
        error -> error
      end
    end
  end

  @spec evidence!({atom(), term()}) :: {atom(), String.t()}
  defp evidence!({:version, version}) when is_integer(version) and version >= 0, do: {:version, Integer.to_string(version)}
  defp evidence!({:time, %DateTime{} = time}), do: {:event_time, DateTime.to_iso8601(time)}
  defp evidence!(other), do: raise(ArgumentError, "#{inspect(other)} is no option: give :version a whole number from 0 on, or :time a DateTime")

  defp now, do: DateTime.to_iso8601(DateTime.utc_now())

  defp delete(%{"id" => id, "incarnation" => incarnation}) do
    url = url(path(id), request_id: request_id(), incarnation: incarnation)
    with {:ok, _} <- in_turn(id, fn -> request(:delete, {url, []}) end), do: :ok
  end

  # Returns `:other` if the instance belongs to another identifier with the same text, such as 17 for "17".
  defp find(id) do
    with {:ok, %{"instance" => stored}} <- about(get(path(id), []), id) do
      case Terms.unpack(stored["meta"]) do
        {_, ^id, _} -> {:ok, stored}
        {_, _, _} -> :other
        :absent -> {:ok, stored}
        :unreadable -> raise unknown_terms(stored)
      end
    end
  end

  defp read_own(id) do
    case read(id) do
      {:ok, {%Instance{identifier: ^id} = instance, _}} -> {:ok, instance}
      {:ok, _} -> not_found(id)
      error -> about(error, id)
    end
  end

  defp read(id) do
    with {:ok, [%{"instance" => stored} | _] = pages} <- pages(path(id) <> "/history", newest_first: true) do
      {spec, id, meta} = terms(stored, id)
      steps = for page <- pages, step <- page["steps"], do: {Terms.atom(step["action"]), Terms.atom(step["state"]), time(step)}
      state = Terms.atom(stored["state"])
      {:ok, {%Instance{specification: spec, identifier: id, meta: meta, current_state: state, transitions: steps}, stored}}
    end
  end

  # Earlier forms of this module stored only text, as other programs do. Such an instance keeps the identifier by which it was found.
  @spec terms(map(), term()) :: {term(), term(), term()}
  defp terms(stored, id) do
    case Terms.unpack(stored["meta"]) do
      :absent -> {Terms.atom(stored["spec"]), id, stored["meta"]}
      :unreadable -> raise unknown_terms(stored)
      terms -> terms
    end
  end

  @spec require_terms!(map()) :: nil
  defp require_terms!(stored) do
    if Terms.unpack(stored["meta"]) == :absent do
      message =
        "the identifier and metadata of #{stored["id"]} are stored only as text, which a filter could misjudge. " <>
          "Select from all_instances/0 yourself, and call delete_instance/1"

      raise %Error{reason: :unknown_terms, message: message}
    end
  end

  defp time(step) do
    {:ok, time, 0} = DateTime.from_iso8601(step["event_time"] || step["time"])
    time
  end

  defp read_all(spec) do
    await_earlier_calls()

    with {:ok, pages} <- pages("/instances", spec: if(spec, do: text(spec), else: ""), page_size: 1000) do
      collect(for(page <- pages, instance <- page["instances"], do: instance["id"]), fn id ->
        case read(id) do
          # It was deleted or pruned after the list was read.
          {:error, %{reason: :instance_identifier_not_found}} -> :ok
          result -> result
        end
      end)
    end
  end

  defp each_model(visit) do
    await_earlier_calls()

    with {:ok, %{"models" => models}} <- get("/models", []) do
      names = for %{"spec" => name, "mode" => mode} <- models, mode != "MODEL_MODE_ABSENT", uniq: true, do: name
      collect(names, visit)
    end
  end

  # Returns the values of the calls that give `{:ok, value}`, or the first error.
  defp collect(list, call, values \\ [])
  defp collect([], _, values), do: {:ok, Enum.reverse(values)}

  defp collect([first | rest], call, values) do
    case call.(first) do
      :ok -> collect(rest, call, values)
      {:ok, value} -> collect(rest, call, [value | values])
      error -> error
    end
  end

  defp pages(path, query, earlier \\ []) do
    case get(path, query) do
      {:ok, %{"next_page_token" => ""} = page} -> {:ok, Enum.reverse([page | earlier])}
      {:ok, page} -> pages(path, Keyword.put(query, :page_token, page["next_page_token"]), [page | earlier])
      error -> error
    end
  end

  # A response that lacks a shard is an error here, since a part must not pass for the whole. Another node may have the whole.
  defp get(path, query, asked \\ 1) do
    {turn, _} = current_node()

    with {:ok, body} <- request(:get, {url(path, query), []}) do
      case JSON.decode(body) do
        %{"failures" => [%{"shard" => shard, "error" => error} | _]} ->
          leave_node(turn)

          if asked < node_count(),
            do: get(path, query, asked + 1),
            else: {:error, %Error{reason: :unavailable, message: "shard #{shard}: #{error["message"]}"}}

        whole ->
          {:ok, whole}
      end
    end
  end

  # What is sent again has the same request id, so that the service does not record it twice.
  defp post(path, body, id) do
    body = body |> Map.put(:request_id, request_id()) |> JSON.encode() |> IO.iodata_to_binary()

    with {:ok, body} <- about(request(:post, {path, [], ~c"application/json", body}), id) do
      case JSON.decode(body) do
        %{"rejected" => true} = step -> {:error, rejection(step, id)}
        _ -> :ok
      end
    end
  end

  defp path(id), do: "/instances/" <> segment(text(id))

  defp url(path, []), do: path
  defp url(path, query), do: path <> "?" <> URI.encode_query(query)

  @spec node_count() :: pos_integer()
  defp node_count, do: length(elem(:persistent_term.get(__MODULE__), 0))

  @spec current_node() :: {integer(), String.t()}
  defp current_node do
    {bases, turns} = :persistent_term.get(__MODULE__)
    turn = :atomics.get(turns, 1)
    {turn, Enum.at(bases, rem(turn, length(bases)))}
  end

  # Of the workers that fail at the same node, only the first moves on.
  @spec leave_node(integer()) :: :ok | integer()
  defp leave_node(turn), do: :atomics.compare_exchange(elem(:persistent_term.get(__MODULE__), 1), 1, turn, turn + 1)

  defp request(method, request), do: request(method, request, System.monotonic_time(:millisecond) + @patience_ms, 20)

  defp request(method, request, patience_ends, pause) do
    left = patience_ends - System.monotonic_time(:millisecond)
    # Each attempt has the time of its sending, so that the service can correct the event times of a wrong clock.
    headers = [{~c"spex-sent-at", String.to_charlist(now())} | elem(request, 1)]
    headers = [{~c"spex-process", :persistent_term.get({__MODULE__, :process})} | headers]
    {turn, base} = current_node()
    attempt = request |> put_elem(0, String.to_charlist(base <> elem(request, 0))) |> put_elem(1, headers)
    # A silent node must leave time for the others.
    timeout = if node_count() > 1, do: min(left, @attempt_ms), else: left
    answer = :httpc.request(method, attempt, [timeout: max(timeout, 1)], body_format: :binary)
    if may_work_later?(answer), do: leave_node(turn)

    if may_work_later?(answer) and System.monotonic_time(:millisecond) + 2 * pause < patience_ends do
      Process.sleep(div(pause, 2) + :rand.uniform(pause))
      request(method, request, patience_ends, pause * 2)
    else
      result(answer)
    end
  end

  defp may_work_later?({:ok, {{_, status, _}, _, _}}), do: status in [429, 503, 504]
  defp may_work_later?({:error, _}), do: true

  defp result({:error, reason}), do: {:error, %Error{reason: :unavailable, message: "no answer: " <> inspect(reason)}}

  defp result({:ok, {{_, 200, _}, _, body}}), do: {:ok, body}

  defp result({:ok, {{_, status, _}, _, body}}) do
    case JSON.decode(body) do
      %{"details" => [%{"reason" => "REASON_" <> reason} | _], "message" => message} ->
        {:error, %Error{reason: atom(reason), message: message}}

      %{"message" => message} ->
        {:error, %Error{reason: :unavailable, message: "status #{status}: #{message}"}}
    end
  end

  # The step is stored all the same, since it did happen.
  defp rejection(step, id) do
    instance =
      case guarded(fn -> read_own(id) end) do
        {:ok, instance} -> instance
        _ -> nil
      end

    transition = {Terms.atom(step["from_state"]), Terms.atom(step["action"]), Terms.atom(step["state"])}
    context = %{instance: instance, deviating_transition: transition}
    %TransitionError{reason: reason(step), context: context, message: step["explanation"]}
  end

  # Gives an error of the service the shape that it has in the library.
  defp about({:error, %Error{reason: reason, message: message}}, id)
       when reason in [:instance_identifier_not_found, :instance_identifier_already_in_use],
       do: {:error, %InstanceError{reason: reason, context: %{instance_identifier: id}, message: message}}

  defp about({:error, %Error{reason: :impl_model_not_found, message: message}}, _),
    do: {:error, %ImplModelError{reason: :impl_model_not_found, message: message}}

  defp about(result, _), do: result

  defp not_found(id),
    do: about({:error, %Error{reason: :instance_identifier_not_found, message: "there is no instance #{inspect(id)}"}}, id)

  defp collision(id),
    do: raise(ArgumentError, "another identifier has the same text as #{inspect(id)}: put one of them into a tuple")

  defp unknown_terms(%{"id" => id}) do
    message =
      "the identifier and metadata of #{id} cannot be returned as they were given. If another program began it, " <>
        "give this application its own :namespace. Otherwise load the modules that have its atoms"

    %Error{reason: :unknown_terms, message: message}
  end

  # A run can be forbidden although no step of it is so alone. The last two reasons have the names that the library gives them.
  defp reason(%{"conformance" => "forbidden", "broken_rules" => [_ | _]}), do: :rule_broken
  defp reason(%{"conformance" => "forbidden", "judgement" => %{"reason" => "RUN_VIOLATION"}}), do: :run_violation
  defp reason(%{"conformance" => "forbidden"}), do: :deviation_not_equivalent
  defp reason(_new_or_unclear), do: :deviation_still_equivalent

  # The service has some forty reasons.
  defp atom(name), do: name |> String.downcase() |> String.to_atom()

  defp ok!(:ok), do: :ok
  defp ok!({:error, error}), do: raise(error)

  defp log(:ok, _), do: :ok
  defp log({:raised, kind, reason, _}, id), do: Logger.error("Spex: #{text(id)}: #{Exception.format_banner(kind, reason)}")
  defp log({:error, error}, id), do: Logger.error("Spex: #{text(id)}: #{error.reason}: #{error.message}")

  defp segment(text), do: URI.encode(text, &URI.char_unreserved?/1)

  # A UUID of version 7: it carries its time, so that a retry that comes too late is no new request.
  defp request_id do
    <<a::12, b::62, _::6>> = :crypto.strong_rand_bytes(10)
    hex = Base.encode16(<<System.os_time(:millisecond)::48, 7::4, a::12, 2::2, b::62>>, case: :lower)
    <<p1::binary-8, p2::binary-4, p3::binary-4, p4::binary-4, p5::binary>> = hex
    Enum.join([p1, p2, p3, p4, p5], "-")
  end
end

defmodule Spex do
  @moduledoc "The functions of `SpexService`, under the name of the library."
  for {name, arity} <- SpexService.__info__(:functions) do
    defdelegate unquote(name)(unquote_splicing(Macro.generate_arguments(arity, __MODULE__))), to: SpexService
  end
end
