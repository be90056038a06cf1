defmodule SpexService.Manager.Migration do
  @moduledoc false
  # Moves instances to the newest version, in a task.
  alias SpexService.{Error, JSON, Results}
  alias SpexService.Manager.{Catalog, Definition}
  alias SpexService.Transport.HTTP

  # The registrar waits this long for a new migration, and then asks again in each round.
  @patience_ms 2_000
  # Below the cluster's limit for an expression.
  @max_list_bytes 4_000

  @typedoc "A migration to the wide version of a deployment, the first one to the release's own version, or the last."
  @type kind :: :wide | :own | :last
  @type t :: {Task.t(), kind()} | nil

  @spec stop(t()) :: nil
  def stop(migration) do
    with {task, _} <- migration, do: Task.shutdown(task, :brutal_kill)
    nil
  end

  @doc "Asks for the result of a migration, and begins it unless it runs."
  @spec run(t(), Definition.t(), kind()) :: {Catalog.result() | :running, t()}
  def run({_, kind} = migration, _definition, kind), do: await(migration, 0)

  def run(earlier, definition, kind) do
    stop(earlier)
    task = Task.async(fn -> move_all(definition, kind) end)
    await({task, kind}, @patience_ms)
  end

  @spec await({Task.t(), kind()}, timeout()) :: {Catalog.result() | :running, t()}
  defp await({task, _} = migration, timeout) do
    case Task.yield(task, timeout) do
      nil -> {:running, migration}
      {:ok, result} -> {result, nil}
    end
  end

  # In a version that lacks its state, a finished instance would time out, and a running one could not be judged.
  # Only a sealed model has all states of a release.
  @spec move_all(Definition.t(), kind()) :: Catalog.result()
  defp move_all(definition, kind) do
    sealed? = definition.mode == :sealed
    known = if sealed?, do: definition.transitions, else: definition.transitions ++ definition.document["transitions"]
    others = if sealed? and kind != :wide, do: "", else: " || !terminal"
    states = for transition <- known, uniq: true, do: transition["to"]
    requests = for list <- lists(states), do: %{where: "state in " <> list <> others}
    with {:ok, _} <- Results.collect(requests, &move(definition.name, &1)), do: :ok
  end

  @spec lists([String.t()]) :: [String.t()]
  defp lists(states) do
    list = IO.iodata_to_binary(JSON.encode(states))
    {some, others} = Enum.split(states, div(length(states), 2))
    if byte_size(list) <= @max_list_bytes, do: [list], else: lists(some) ++ lists(others)
  end

  # Fails if some instances should move later.
  @spec move(String.t(), map()) :: Catalog.result()
  defp move(name, request) do
    with {:ok, page} <- HTTP.having(HTTP.post([:specifications, name, :migrate], request), "stayed"),
         :ok <- move_rest(name, request, page) do
      if page["failures"] != [] or Enum.any?(page["stayed"], &(&1["reason"] == "busy")),
        do: Error.failure(:unavailable, "some instances cannot move to the newest version yet"),
        else: :ok
    else
      {:error, %{reason: :impl_model_not_found}} -> :ok
      error -> error
    end
  end

  @spec move_rest(String.t(), map(), map()) :: Catalog.result()
  defp move_rest(_name, _request, %{"next_page_token" => ""}), do: :ok

  defp move_rest(name, request, page),
    do: move(name, Map.merge(request, %{page_token: page["next_page_token"], spec_version: page["spec_version"]}))
end
