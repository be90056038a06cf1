defmodule SpexService do
  @moduledoc """
  The functions of the instance managers of the Elixir library Spex, on a Spex service.

  Start it where the library was started, and give it the library's name where it was called:

      children = [{SpexService, url: "http://127.0.0.1:7380"}]

      alias SpexService, as: Spex
      :ok = Spex.init_instance(Shop.Order, {:order, 17}, %{customer: "ann"})
      :ok = Spex.transition({:order, 17}, :checkout, :pending)

  Calls about one instance arrive in the order in which a process makes them, also asynchronous ones.
  A read sees the calls that the process made before it.

  The options are `:url`, `:namespace`, and `:distribution_factor`: how many calls are under way at a time (64).
  The number of shards belongs to the service: `spex server --shards`.
  """
  require Logger
  alias SpexService.JSON

  defmodule Error do
    @moduledoc "Why a step was refused, or stored as a deviation. `reason` is an atom, as in the library."
    defexception [:reason, :message]
  end

  defmodule Instance do
    @moduledoc """
    An instance, with `{action, state, time}` for each step that the service keeps, the newest first.

    The specification, states and actions are atoms if the application has these atoms, and else text. The keys and values
    of `meta` are text. So is `identifier` in a list, and all functions take it in that form too.
    """
    defstruct [:specification, :identifier, :meta, :current_state, :transitions]
  end

  defmodule ImplModel do
    @moduledoc "The model of the newest version of a specification. `transitions` is a `MapSet` of `{from, action, to}`."
    defstruct [:specification, :transitions, :learning_mode?]
  end

  @patience_ms 10_000

  def child_spec(opts), do: %{id: __MODULE__, type: :supervisor, start: {__MODULE__, :start_link, [opts]}}

  def start_link(opts) do
    partitions = Keyword.get(opts, :distribution_factor, 64)

    unless is_integer(partitions) and partitions > 0,
      do: raise(ArgumentError, ":distribution_factor is #{inspect(partitions)}: give a whole number from 1 on")

    {:ok, _} = Application.ensure_all_started(:inets)
    namespace = Keyword.get(opts, :namespace, "default")
    :persistent_term.put(__MODULE__, Keyword.fetch!(opts, :url) <> "/v1/namespaces/" <> segment(namespace))
    PartitionSupervisor.start_link(name: __MODULE__, partitions: partitions, child_spec: {Agent, fn -> nil end})
  end

  def init_instance(spec, id, meta \\ nil, initial_state \\ nil),
    do: in_turn(id, fn -> init(spec, id, meta, initial_state) end)

  def init_instance!(spec, id, meta \\ nil, initial_state \\ nil),
    do: ok!(init_instance(spec, id, meta, initial_state))

  def init_instance_async(spec, id, meta \\ nil, initial_state \\ nil),
    do: Agent.cast(worker(id), fn _ -> log(init(spec, id, meta, initial_state), id) end)

  def transition(id, action, state), do: in_turn(id, fn -> step(id, action, state) end)
  def transition!(id, action, state), do: ok!(transition(id, action, state))
  def transition_async(id, action, state), do: Agent.cast(worker(id), fn _ -> log(step(id, action, state), id) end)

  @doc "Puts an instance into a state without any check, for tests. It replaces an instance with this identifier."
  def mock_instance!(spec, id, state, meta \\ nil) do
    body = %{spec: text(spec), id: text(id), state: text(state), meta: texts(meta)}
    ok!(in_turn(id, fn -> post("/instances:mock", body) end))
  end

  def get_instance(id) do
    with {:ok, {instance, _incarnation}} <- read(id), do: {:ok, %{instance | identifier: id}}
  end

  @doc "Reads every instance with its history, one request each. `spex instance list` is the quicker way to search."
  def all_instances(spec \\ nil) do
    each_instance(spec, fn instance, _incarnation -> {:ok, instance} end)
  end

  @doc "Returns `:ok` also if there is no such instance."
  def delete_instance(id), do: delete(id, [])

  @doc """
  Deletes the instances for which `filter` is true. This is not atomic: each instance is read, tested in the calling process,
  and deleted, even if it has taken a step in between. After an error, the earlier ones stay deleted.
  """
  def delete_instances(filter) when is_function(filter, 1) do
    visit = fn instance, incarnation ->
      if filter.(instance), do: delete(instance.identifier, incarnation: incarnation), else: :ok
    end

    with {:ok, []} <- each_instance(nil, visit), do: :ok
  end

  def all_impl_models do
    each_model(fn name ->
      with {:ok, model} <- get("/models/" <> segment(name), []) do
        transitions = MapSet.new(model["transitions"], &{term(&1["from"]), term(&1["action"]), term(&1["to"])})
        learning? = model["info"]["mode"] != "MODEL_MODE_SEALED"
        {:ok, %ImplModel{specification: term(name), transitions: transitions, learning_mode?: learning?}}
      end
    end)
  end

  @doc "Returns `{file name, content}` for each model. `spex model import` and `spex check` read these files."
  def export_impl_models do
    each_model(fn name ->
      with {:ok, file} <- request(:get, {url("/models/" <> segment(name)), [{~c"accept", ~c"text/plain"}]}),
           do: {:ok, {name <> ".spex", file}}
    end)
  end

  @doc "How a term of the application is written in the service, where all names are text."
  def text(term) when is_binary(term), do: term
  def text(term) when is_atom(term) or is_number(term), do: to_string(term)
  def text(term), do: inspect(term, limit: :infinity, printable_limit: :infinity)

  defp texts(meta), do: Map.new(meta || %{}, fn {key, value} -> {text(key), text(value)} end)

  # The way back from text. Other programs can send any name, and atoms are never freed, so this makes no new ones.
  defp term(""), do: nil

  defp term(text) do
    String.to_existing_atom(text)
  rescue
    ArgumentError -> text
  end

  # The calls about one instance go through one process, and so follow each other.
  defp worker(id), do: {:via, PartitionSupervisor, {__MODULE__, text(id)}}
  defp in_turn(id, call), do: Agent.get(worker(id), fn _ -> call.() end, :infinity)

  defp await_earlier_calls do
    for {_, pid, _, _} <- PartitionSupervisor.which_children(__MODULE__), is_pid(pid), do: Agent.get(pid, & &1, :infinity)
  end

  defp init(spec, id, meta, initial_state) do
    body = %{spec: text(spec), id: text(id), meta: texts(meta), initial_state: text(initial_state || ""), event_time: now()}
    post("/instances", body)
  end

  defp step(id, action, state),
    do: post(path(id) <> "/transitions", %{action: text(action), to_state: text(state), event_time: now()})

  defp now, do: DateTime.to_iso8601(DateTime.utc_now())

  defp delete(id, query) do
    url = url(path(id), [request_id: request_id()] ++ query)
    with {:ok, _} <- in_turn(id, fn -> request(:delete, {url, []}) end), do: :ok
  end

  defp read(id) do
    with {:ok, [%{"instance" => now} | _] = pages} <- in_turn(id, fn -> pages(path(id) <> "/history", newest_first: true) end) do
      steps = for page <- pages, step <- page["steps"], do: {term(step["action"]), term(step["state"]), time(step)}
      instance = %Instance{specification: term(now["spec"]), identifier: now["id"], meta: now["meta"]}
      {:ok, {%{instance | current_state: term(now["state"]), transitions: steps}, now["incarnation"]}}
    end
  end

  defp time(step) do
    {:ok, time, 0} = DateTime.from_iso8601(step["event_time"] || step["time"])
    time
  end

  defp each_instance(spec, visit) do
    await_earlier_calls()

    with {:ok, pages} <- pages("/instances", spec: text(spec || ""), page_size: 1000) do
      collect(for(page <- pages, instance <- page["instances"], do: instance["id"]), fn id ->
        case read(id) do
          {:ok, {instance, incarnation}} -> visit.(instance, incarnation)
          # It was deleted or pruned after the list was read.
          {:error, %{reason: :instance_identifier_not_found}} -> :ok
          error -> error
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

  # A response that lacks a shard is an error here, since a part must not pass for the whole.
  defp get(path, query) do
    with {:ok, body} <- request(:get, {url(path, query), []}) do
      case JSON.decode(body) do
        %{"failures" => [%{"shard" => shard, "error" => error} | _]} ->
          {:error, %Error{reason: :unavailable, message: "shard #{shard}: #{error["message"]}"}}

        whole ->
          {:ok, whole}
      end
    end
  end

  # What is sent again has the same request id, so that the service does not record it twice.
  defp post(path, body) do
    body = body |> Map.put(:request_id, request_id()) |> JSON.encode() |> IO.iodata_to_binary()

    with {:ok, body} <- request(:post, {url(path), [], ~c"application/json", body}) do
      case JSON.decode(body) do
        %{"rejected" => true} = step -> {:error, rejection(step)}
        _ -> :ok
      end
    end
  end

  defp path(id), do: "/instances/" <> segment(text(id))

  defp url(path), do: String.to_charlist(:persistent_term.get(__MODULE__) <> path)
  defp url(path, []), do: url(path)
  defp url(path, query), do: url(path <> "?" <> URI.encode_query(query))

  defp request(method, request), do: request(method, request, System.monotonic_time(:millisecond) + @patience_ms, 20)

  defp request(method, request, patience_ends, pause) do
    left = patience_ends - System.monotonic_time(:millisecond)
    # Each attempt has the time of its sending, so that the service can correct the event times of a wrong clock.
    headers = [{~c"spex-sent-at", String.to_charlist(now())} | elem(request, 1)]
    answer = :httpc.request(method, put_elem(request, 1, headers), [timeout: max(left, 1)], body_format: :binary)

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
  defp rejection(step), do: %Error{reason: reason(step), message: step["explanation"]}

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
