defmodule SpexService do
  @moduledoc """
  The functions of the Elixir library Spex that record what an application does, on a Spex service.

  Start it where the library was started, and give it the library's name where it was called:

      children = [{SpexService, url: "http://127.0.0.1:7380"}]

      alias SpexService, as: Spex
      :ok = Spex.init_instance(Shop.Order, {:order, 17}, %{customer: "ann"})
      :ok = Spex.transition({:order, 17}, :checkout, :pending)

  Calls about one instance arrive in the order in which a process makes them, also asynchronous ones.
  """
  require Logger
  alias SpexService.JSON

  defmodule Error do
    @moduledoc "Why a step was refused, or stored as a deviation. `reason` is an atom, as in the library."
    defexception [:reason, :message]
  end

  # So many calls are under way at a time; those of one instance follow each other.
  @partitions 64
  @patience_ms 10_000

  def child_spec(opts), do: %{id: __MODULE__, type: :supervisor, start: {__MODULE__, :start_link, [opts]}}

  def start_link(opts) do
    {:ok, _} = Application.ensure_all_started(:inets)
    namespace = Keyword.get(opts, :namespace, "default")
    :persistent_term.put(__MODULE__, Keyword.fetch!(opts, :url) <> "/v1/namespaces/" <> segment(namespace))
    PartitionSupervisor.start_link(name: __MODULE__, partitions: @partitions, child_spec: {Agent, fn -> nil end})
  end

  def init_instance(spec, id, meta \\ nil, initial_state \\ nil),
    do: Agent.get(worker(id), fn _ -> init(spec, id, meta, initial_state) end, :infinity)

  def init_instance!(spec, id, meta \\ nil, initial_state \\ nil),
    do: ok!(init_instance(spec, id, meta, initial_state))

  def init_instance_async(spec, id, meta \\ nil, initial_state \\ nil),
    do: Agent.cast(worker(id), fn _ -> log(init(spec, id, meta, initial_state), id) end)

  def transition(id, action, state), do: Agent.get(worker(id), fn _ -> step(id, action, state) end, :infinity)
  def transition!(id, action, state), do: ok!(transition(id, action, state))
  def transition_async(id, action, state), do: Agent.cast(worker(id), fn _ -> log(step(id, action, state), id) end)

  @doc "How a term of the application is written in the service, where all names are text."
  def text(term) when is_binary(term), do: term
  def text(term) when is_atom(term) or is_number(term), do: to_string(term)
  def text(term), do: inspect(term, limit: :infinity, printable_limit: :infinity)

  defp worker(id), do: {:via, PartitionSupervisor, {__MODULE__, text(id)}}

  defp init(spec, id, meta, initial_state) do
    meta = Map.new(meta || %{}, fn {key, value} -> {text(key), text(value)} end)
    post("/instances", %{spec: text(spec), id: text(id), meta: meta, initial_state: text(initial_state || "")})
  end

  defp step(id, action, state),
    do: post("/instances/" <> segment(text(id)) <> "/transitions", %{action: text(action), to_state: text(state)})

  # What is sent again has the same request id, so that the service does not record it twice.
  defp post(path, body) do
    body = body |> Map.put(:request_id, request_id()) |> JSON.encode() |> IO.iodata_to_binary()
    post(path, body, System.monotonic_time(:millisecond) + @patience_ms, 20)
  end

  defp post(path, body, patience_ends, pause) do
    request = {String.to_charlist(:persistent_term.get(__MODULE__) <> path), [], ~c"application/json", body}
    left = patience_ends - System.monotonic_time(:millisecond)
    answer = :httpc.request(:post, request, [timeout: max(left, 1)], body_format: :binary)

    if may_work_later?(answer) and System.monotonic_time(:millisecond) + 2 * pause < patience_ends do
      Process.sleep(div(pause, 2) + :rand.uniform(pause))
      post(path, body, patience_ends, pause * 2)
    else
      result(answer)
    end
  end

  defp may_work_later?({:ok, {{_, status, _}, _, _}}), do: status in [429, 503, 504]
  defp may_work_later?({:error, _}), do: true

  defp result({:error, reason}), do: {:error, %Error{reason: :unavailable, message: "no answer: " <> inspect(reason)}}

  defp result({:ok, {{_, 200, _}, _, body}}) do
    case JSON.decode(body) do
      %{"rejected" => true} = step -> {:error, rejection(step)}
      _ -> :ok
    end
  end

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
