defmodule SpexService.Manager.Deployment do
  @moduledoc false
  # Keeps one specification in the cluster in line with the releases that run.
  #
  # In a deployment, old and new code take steps of the same instances. So the cluster has the specification of the
  # newest release, and a model with the transitions of all running releases. The last release that runs ends the
  # deployment, and after a rollback it brings its own specification back.
  alias SpexService.Error
  alias SpexService.Manager.{Catalog, Definition, Memo, Releases, Silence}

  # Steps wait this long for a migration, which then goes on beside them.
  @migration_ms 2_000

  defstruct silence: %{}, migration: nil

  @type t :: %__MODULE__{silence: Silence.t(), migration: {Task.t(), :first | :final} | nil}
  @typedoc "After `:changed`, the caller reads the cluster again."
  @type result :: :ok | :changed | {:error, Error.t()}

  @doc "Takes the next step. `listed` is the cluster's SpecificationInfo, or nil."
  @spec advance(t(), Definition.t(), Memo.t(), map() | nil) :: {result(), t()}
  def advance(deployment, definition, memo, nil), do: {create(definition, memo), deployment}

  def advance(deployment, definition, memo, listed) do
    deployment = %{deployment | silence: Silence.observe(deployment.silence, Releases.signs_of_life(memo))}
    has_model? = listed["model"]["mode"] != "MODEL_MODE_ABSENT"

    case Releases.next_step(memo, definition, deployment.silence) do
      :none -> {:ok, stop_migration(deployment)}
      :wait -> {Memo.contended(memo), deployment}
      :join -> {locked(memo, %{}, [add_model(definition)], Releases.alive(memo, definition)), deployment}
      :beat -> {beat(definition, memo), deployment}
      :take_over -> take_over(deployment, definition, memo, has_model?)
      :finish -> finish(deployment, definition, memo, has_model?)
    end
  end

  # A first memo needs its specification. The memo of a deleted specification is void.
  @spec create(Definition.t(), Memo.t()) :: result()
  defp create(definition, %{revision: 0}), do: with(:ok <- Catalog.apply_document(definition), do: :changed)

  defp create(definition, memo),
    do: locked(%{memo | content: %{}}, %{}, [fn -> Catalog.apply_document(definition) end], %{})

  # If another node has written first, the next beat will do.
  @spec beat(Definition.t(), Memo.t()) :: :ok
  defp beat(definition, memo) do
    unlock(memo, Releases.alive(memo, definition))
    :ok
  end

  # Both versions get both models, since instances move only later.
  @spec take_over(t(), Definition.t(), Memo.t(), boolean()) :: {result(), t()}
  defp take_over(deployment, definition, memo, true = _has_model?) do
    with {:ok, before} <- Catalog.allowed(definition.name),
         changes = [add_model(definition) | own(definition)] ++ [fn -> Catalog.allow(definition.name, before) end],
         :changed <- locked(memo, Releases.unsettled(), changes, Releases.taken_over(memo, definition, true)) do
      {_, deployment} = migrate(deployment, definition, :first)
      {:changed, deployment}
    else
      error -> {error, deployment}
    end
  end

  defp take_over(deployment, definition, memo, false),
    do: {locked(memo, Releases.unsettled(), own(definition), Releases.taken_over(memo, definition, false)), deployment}

  @spec finish(t(), Definition.t(), Memo.t(), boolean()) :: {result(), t()}
  defp finish(deployment, definition, memo, true = _has_model?) do
    case migrate(deployment, definition, :final) do
      {:ok, deployment} ->
        {locked(memo, %{}, [fn -> Catalog.narrow(definition) end], Releases.alone(memo, definition)), deployment}

      {:running, deployment} ->
        {beat(definition, memo), deployment}

      failed ->
        failed
    end
  end

  defp finish(deployment, definition, memo, false), do: {unlock(memo, Releases.alone(memo, definition)), deployment}

  @spec own(Definition.t()) :: [function()]
  defp own(definition), do: [fn -> Catalog.apply_document(definition) end, fn -> Catalog.apply_model(definition) end]

  @spec add_model(Definition.t()) :: function()
  defp add_model(definition), do: fn -> Catalog.allow(definition.name, definition.transitions) end

  # The final migration begins after the other releases have gone. Until then, instances may begin in any version.
  @spec migrate(t(), Definition.t(), :first | :final) :: {Catalog.result() | :running, t()}
  defp migrate(%{migration: {task, :final}} = deployment, _definition, :final), do: await(deployment, task, 0)

  defp migrate(deployment, %{name: name}, which) do
    deployment = stop_migration(deployment)
    task = Task.async(fn -> Catalog.migrate(name) end)
    await(%{deployment | migration: {task, which}}, task, @migration_ms)
  end

  @spec await(t(), Task.t(), timeout()) :: {Catalog.result() | :running, t()}
  defp await(deployment, task, timeout) do
    case Task.yield(task, timeout) do
      nil -> {:running, deployment}
      {:ok, result} -> {result, %{deployment | migration: nil}}
    end
  end

  @spec stop_migration(t()) :: t()
  defp stop_migration(deployment) do
    with {task, _} <- deployment.migration, do: Task.shutdown(task, :brutal_kill)
    %{deployment | migration: nil}
  end

  # Renews the lock before each change, so that a node that was paused stops once it has lost the lock.
  @spec locked(Memo.t(), map(), [function()], map()) :: result()
  defp locked(memo, _meanwhile, [], at_end), do: unlock(memo, at_end)

  defp locked(memo, meanwhile, [change | later], at_end) do
    with {:ok, memo} <- Memo.update(memo, Map.put(meanwhile, "locked", true)) do
      case change.() do
        :ok ->
          locked(memo, meanwhile, later, at_end)

        error ->
          unlock(memo, %{})
          error
      end
    end
  end

  @spec unlock(Memo.t(), map()) :: result()
  defp unlock(memo, changes), do: with({:ok, _} <- Memo.update(memo, Map.put(changes, "locked", false)), do: :changed)
end
