defmodule SpexService.Steps do
  @moduledoc false
  # Makes the job for a step in the calling process. The job keeps its time and its request id in every attempt.
  alias SpexService.{Config, Data, Handler, Identifier, Instances, JSON, Owners, Structs, Terms, Verdict}
  alias SpexService.Manager.{Catalog, Specifications}
  alias SpexService.Queue.Job
  alias SpexService.Transport.HTTP

  @typep outcome :: Verdict.t() | {:handled, term()}

  @spec init(SpexService.spec(), term(), term(), atom()) :: Job.t()
  def init(spec, id, meta, state) do
    key = Identifier.text(id)
    state = if state == nil, do: initial_state(spec), else: Terms.name!(state)
    body = stamp(%{spec: Terms.text(spec), id: key, meta: Terms.pack(spec, id, meta), initial_state: state})
    job(spec, id, key, body, fn -> begin(spec, id, body) end)
  end

  @spec transition(term(), atom(), atom(), SpexService.evidence()) :: Job.t()
  def transition(id, action, state, opts) do
    key = Identifier.text(id)
    step = %{action: Terms.name!(action), to_state: Terms.name!(state), process: this_thread()}
    body = Enum.into(opts, stamp(step), &evidence!/1)
    job(nil, id, key, body, fn -> step(id, key, body) end)
  end

  @doc "Changes the job of a step so that its caller learns if the step is unchecked."
  @spec tell_unchecked(Job.t()) :: Job.t()
  def tell_unchecked(%Job{finish: finish} = job),
    do: %{job | finish: &if(match?({:unchecked, _}, &1), do: &1, else: finish.(&1))}

  @spec mock(SpexService.spec(), term(), atom(), term()) :: Job.t()
  def mock(spec, id, state, meta) do
    key = Identifier.text(id)
    meta = Terms.pack(spec, id, meta)
    body = %{spec: Terms.text(spec), id: key, state: Terms.name!(state), meta: meta, request_id: Job.request_id()}

    run = fn ->
      with :ok <- Owners.check!(key, id),
           {:ok, _} <- Specifications.post(spec, [:"instances:mock"], body),
           do: Owners.remember(key, id)
    end

    %Job{key: key, kind: :mock, run: run}
  end

  # During a deployment, the cluster may have the initial state of another release.
  @spec initial_state(SpexService.spec()) :: String.t()
  defp initial_state(spec) do
    own = Config.get().manager? && Handler.find(spec, :initial_state, 0)
    if own, do: to_string(own.()), else: ""
  end

  # A process of Elixir takes its steps in turn, so it is what Spex calls a thread.
  @spec this_thread() :: String.t()
  defp this_thread do
    case Config.get().endpoints do
      nil -> ""
      endpoints -> "#{endpoints.process}##{:erlang.pid_to_list(self())}"
    end
  end

  @spec stamp(map()) :: map()
  defp stamp(body),
    do: Map.merge(body, %{request_id: Job.request_id(), event_time: DateTime.to_iso8601(DateTime.utc_now())})

  @spec evidence!({atom(), term()}) :: {atom(), String.t() | Data.texts()}
  defp evidence!({:version, version}) when is_integer(version) and version >= 0, do: {:version, to_string(version)}
  defp evidence!({:time, %DateTime{} = time}), do: {:event_time, DateTime.to_iso8601(time)}
  defp evidence!({:data, data}), do: {:data, Data.texts!(data)}

  defp evidence!(other) do
    raise ArgumentError,
          "#{inspect(other)} is no option: give :version a whole number from 0 on, :time a DateTime, or :data a map"
  end

  @spec job(SpexService.spec(), term(), String.t(), map(), function()) :: Job.t()
  defp job(spec, id, key, body, attempt) do
    caller = self()
    name = Map.take(body, [:action, :request_id, :event_time, :version])

    %Job{
      key: key,
      kind: :step,
      step: Map.merge(%{id: key, action: "__initialisation__"}, name),
      bytes: byte_size(key) + IO.iodata_length(JSON.encode(body)),
      run: fn -> with_model(spec, key, caller, attempt) end,
      finish: &finish(&1, spec, id, caller)
    }
  end

  @spec begin(SpexService.spec(), term(), map()) :: Verdict.t()
  defp begin(spec, id, %{id: key} = body) do
    case Verdict.await(id, body.event_time, fn -> Specifications.post(spec, [:instances], body) end) do
      {:error, %{reason: :instance_identifier_already_in_use}} = used -> with :ok <- Owners.check!(key, id), do: used
      {:error, _} = error -> error
      verdict -> with :ok <- Owners.remember(key, id), do: verdict
    end
  end

  # The step of an unknown instance is sent too, so that the cluster lists it as not checked.
  @spec step(term(), String.t(), map()) :: Verdict.t()
  defp step(id, key, body) do
    with :ok <- Specifications.ready(),
         :ok <- Owners.check(key, id) do
      Verdict.await(id, body.event_time, fn -> HTTP.post([:instances, key, :transitions], body) end)
    else
      :other -> {:error, Instances.not_found(id)}
      error -> error
    end
  end

  # If a specification has no model, its handler decides whether a model begins to learn.
  @spec with_model(SpexService.spec(), String.t(), pid(), function()) :: outcome()
  defp with_model(spec, key, caller, attempt) do
    with {:error, %{reason: :impl_model_not_found} = error} <- attempt.(),
         {:ok, spec} <- spec_of(spec, key) do
      case Handler.call(spec, Structs.error(error, nil), caller) do
        :ok -> with :ok <- Catalog.begin_model(Terms.text(spec)), do: attempt.()
        refusal -> {:handled, refusal}
      end
    end
  end

  @spec spec_of(SpexService.spec(), String.t()) :: HTTP.result(SpexService.spec())
  defp spec_of(nil, key), do: with({:ok, {stored, _}} <- Instances.history(key), do: {:ok, Terms.atom(stored["spec"])})
  defp spec_of(spec, _key), do: {:ok, spec}

  @spec finish(outcome(), SpexService.spec(), term(), pid()) :: SpexService.result()
  defp finish(:ok, _, _, _), do: :ok
  defp finish({:unchecked, _}, _, _, _), do: :ok
  defp finish({:handled, result}, _, _, _), do: result
  defp finish({:deviation, spec, error}, _, _, caller), do: Handler.call(spec, error, caller)
  defp finish({:error, error}, spec, id, caller), do: Handler.call(spec, Structs.error(error, id), caller)
end
