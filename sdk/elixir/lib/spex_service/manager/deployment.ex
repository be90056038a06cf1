defmodule SpexService.Manager.Deployment do
  @moduledoc false
  # Keeps one specification in the cluster in line with the releases that run.
  #
  # In a deployment, old and new code take steps of the same instances. So a release first *widens* the specification
  # and the model by its own transitions. The last release that runs *settles* on its own version. As after a rollout,
  # an instance stays in the wide version if the other lacks its state.
  alias SpexService.Error
  alias SpexService.Manager.{Catalog, Definition, Document, Memo, Migration, Releases, Silence}
  alias SpexService.Transport.HTTP

  defstruct silence: %{}, migration: nil

  @type t :: %__MODULE__{silence: Silence.t(), migration: Migration.t()}
  @typedoc "After `:changed`, the caller reads the cluster again."
  @type result :: :ok | :changed | {:error, Error.t()}

  @doc "Takes the next step. `listed` is the cluster's SpecificationInfo, or nil."
  @spec advance(t(), Definition.t(), Memo.t(), map() | nil) :: {result(), t()}
  def advance(deployment, definition, memo, nil), do: {create(definition, memo), deployment}

  def advance(deployment, definition, memo, listed) do
    case Releases.signs_of_life(memo, definition) do
      {:ok, signs} ->
        step(%{deployment | silence: Silence.observe(deployment.silence, signs)}, definition, memo, listed)

      error ->
        {error, %{deployment | silence: %{}}}
    end
  end

  @spec step(t(), Definition.t(), Memo.t(), map()) :: {result(), t()}
  defp step(deployment, definition, memo, listed) do
    unused? = listed["model"]["mode"] == "MODEL_MODE_ABSENT"

    case Releases.next_step(memo, definition, deployment.silence) do
      :none -> {:ok, deployment}
      :wait -> {Memo.contended(memo), deployment}
      :enter -> {changed(Memo.unlock(memo, Releases.alive(memo, definition))), deployment}
      :beat -> {Releases.beat(definition), deployment}
      {:widen, :newer} when unused? -> {settle(definition, memo), deployment}
      {:widen, age} -> {widen(definition, memo, age), update_in(deployment.migration, &Migration.stop/1)}
      {:move, time} -> move(deployment, definition, memo, time)
      :settle -> settle(definition, memo) |> then_migrate(deployment, definition)
      :migrate -> migrate_last(deployment, definition, memo)
    end
  end

  # A first memo needs its specification. The memo of a deleted specification is void.
  @spec create(Definition.t(), Memo.t()) :: result()
  defp create(definition, %{revision: 0}), do: with(:ok <- Catalog.apply_document(definition.document), do: :changed)

  defp create(definition, memo),
    do: change(%{memo | content: %{}}, [fn -> Catalog.apply_document(definition.document) end], %{})

  # The version before gets the release's model too, in case its instances take long to move.
  @spec widen(Definition.t(), Memo.t(), :newer | :older) :: result()
  defp widen(%{name: name, transitions: own} = definition, memo, age) do
    with {:ok, document} <- Catalog.document(name),
         {:ok, {allowed, deviating}} <- Catalog.transitions(name) do
      releases = [{definition.document, own}, {document, allowed}]
      [newer, older] = if age == :newer, do: releases, else: Enum.reverse(releases)
      wide = Document.widen(newer, older, Releases.timeout(memo, definition))

      in_advance = harmless(own, allowed, deviating)

      changes = [
        fn -> Catalog.allow(name, in_advance) end,
        fn -> Catalog.apply_document(wide) end,
        fn -> if age == :newer, do: Catalog.apply_model(definition), else: :ok end,
        fn -> Catalog.allow(name, Enum.uniq(own ++ allowed)) end
      ]

      change(memo, changes, Releases.widened(memo, definition, age))
    end
  end

  # A release must neither erase a deviation of another version, nor make its finished instances time out.
  @spec harmless(list(), list(), list()) :: [Definition.transition()]
  defp harmless(own, allowed, deviating) do
    terminal = Document.terminal_states(allowed)
    Enum.reject(own -- deviating, &(&1["from"] in terminal))
  end

  # The release's steps wait for the move, unless it is overdue.
  @spec move(t(), Definition.t(), Memo.t(), :soon | :now | :overdue) :: {result(), t()}
  defp move(deployment, definition, memo, :soon), do: {beat_and_wait(definition, memo), deployment}

  defp move(deployment, definition, memo, time) do
    {outcome, migration} = Migration.run(deployment.migration, definition, :wide)

    result =
      cond do
        outcome == :ok -> changed(Memo.unlock(memo, Releases.moved(memo, definition)))
        time == :overdue -> Releases.beat(definition)
        true -> beat_and_wait(definition, memo)
      end

    {result, %{deployment | migration: migration}}
  end

  @spec beat_and_wait(Definition.t(), Memo.t()) :: {:error, Error.t()}
  defp beat_and_wait(definition, memo), do: with(:ok <- Releases.beat(definition), do: Memo.contended(memo))

  @spec settle(Definition.t(), Memo.t()) :: result()
  defp settle(definition, memo) do
    changes = [
      fn -> Catalog.apply_document(definition.document) end,
      fn -> Catalog.apply_model(definition) end,
      fn -> Catalog.narrow(definition) end
    ]

    change(memo, changes, Releases.settled(memo, definition))
  end

  @spec change(Memo.t(), [function()], map()) :: result()
  defp change(memo, changes, at_end), do: changed(Memo.exclusively(memo, Releases.changing(), changes, at_end))

  @spec changed(HTTP.result(Memo.t())) :: result()
  defp changed(written), do: with({:ok, _} <- written, do: :changed)

  @spec then_migrate(result(), t(), Definition.t()) :: {result(), t()}
  defp then_migrate(:changed, deployment, definition) do
    {_, migration} = Migration.run(deployment.migration, definition, :own)
    {:changed, %{deployment | migration: migration}}
  end

  defp then_migrate(error, deployment, _definition), do: {error, deployment}

  # By now, all nodes begin their instances in the newest version. A failure is repeated, and holds no step back.
  @spec migrate_last(t(), Definition.t(), Memo.t()) :: {:ok, t()}
  defp migrate_last(deployment, definition, memo) do
    {result, migration} = Migration.run(deployment.migration, definition, :last)
    if result == :ok, do: Memo.unlock(memo, Releases.migrated())
    {:ok, %{deployment | migration: migration}}
  end
end
