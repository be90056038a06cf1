defmodule SpexService.Manager.Catalog do
  @moduledoc false
  # Changes the newest version of a specification and its model in the cluster. Each change may be repeated.
  alias SpexService.Error
  alias SpexService.Manager.Definition
  alias SpexService.Transport.HTTP

  @owner "Elixir deployment"
  @accept %{action: "ACTION_ACCEPT", owner: @owner, reason: "a running release has this transition in its model"}

  @type result :: :ok | {:error, Error.t()}

  @doc "The SpecificationInfo, or nil."
  @spec listed(String.t()) :: HTTP.result(map() | nil)
  def listed(name) do
    with {:ok, list} <- HTTP.having(HTTP.get([:specifications], contains: name), "specifications"),
         do: {:ok, Enum.find(list["specifications"], &(&1["name"] == name))}
  end

  @spec document(String.t()) :: HTTP.result(map())
  def document(name), do: HTTP.having(HTTP.get([:specifications, name]), "name")

  @spec apply_document(map()) :: result()
  def apply_document(document), do: post([:specifications], document)

  @doc "Adds the transitions of the model file, and gives the model the file's mode."
  @spec apply_model(Definition.t()) :: result()
  def apply_model(%{mode: :no_file}), do: :ok

  def apply_model(%{mode: :learning, name: name} = definition) do
    with :ok <- post([:models, name, :learn], %{}), do: import_model(name, %{transitions: definition.transitions})
  end

  def apply_model(%{mode: :sealed, name: name} = definition) do
    with :ok <- import_model(name, %{transitions: definition.transitions, forbidden: @accept, learning: false}),
         do: post([:models, name, :seal], %{})
  end

  @doc "Lets a model learn only if there is none, so that it never undoes a seal."
  @spec begin_model(String.t()) :: result()
  def begin_model(name), do: import_model(name, %{transitions: []})

  @doc "Adds transitions, also those that the specification forbids."
  @spec allow(String.t(), [Definition.transition()]) :: result()
  def allow(_name, []), do: :ok
  def allow(name, transitions), do: import_model(name, %{transitions: transitions, forbidden: @accept})

  @doc "The transitions that the model allows, and those that have deviated. A learning model has both."
  @spec transitions(String.t()) :: HTTP.result({[Definition.transition()], [Definition.transition()]})
  def transitions(name) do
    with {:ok, model} <- HTTP.get([:models, name]),
         query = [spec: name, spec_version: model["info"]["spec_version"], limit: 10_000],
         {:ok, list} <- HTTP.get([:deviations], query) do
      deviating = Enum.map(list["deviations"], & &1["transition"])
      learned = if model["info"]["mode"] == "MODEL_MODE_SEALED", do: [], else: deviating
      {:ok, {model["transitions"] -- learned, deviating}}
    end
  end

  @doc "Removes the transitions of other releases. What a person has accepted stays."
  @spec narrow(Definition.t()) :: result()
  def narrow(%{name: name} = definition) do
    with {:ok, model} <- HTTP.get([:models, name]),
         {:ok, acceptances} <- acceptances(name, []) do
      of_releases = for %{"owner" => @owner, "transition" => transition} <- acceptances, do: transition
      others = if definition.mode == :sealed, do: Enum.map(acceptances, & &1["transition"]), else: model["transitions"]
      kept = Enum.uniq(definition.transitions ++ (others -- of_releases))

      if model["transitions"] -- kept == [],
        do: :ok,
        else: import_model(name, %{transitions: kept, mode: "IMPORT_MODE_REPLACE"})
    end
  end

  @spec acceptances(String.t(), keyword()) :: HTTP.result([map()])
  defp acceptances(name, position) do
    case HTTP.get([:models, name, :history], [limit: 1, acceptances: true] ++ position) do
      {:ok, %{"acceptances" => %{"more" => true, "accepted" => page}}} ->
        last = List.last(page)["transition"]
        position = for field <- ~w(from action to), do: {:"acceptances_after.#{field}", last[field]}
        with {:ok, rest} <- acceptances(name, position), do: {:ok, page ++ rest}

      {:ok, history} ->
        {:ok, history["acceptances"]["accepted"]}

      error ->
        error
    end
  end

  # `learning` sets the mode only of a model that does not exist yet.
  @spec import_model(String.t(), map()) :: result()
  defp import_model(name, request), do: post([:models, name, :import], Map.put_new(request, :learning, true))

  @spec post(HTTP.path(), map()) :: result()
  defp post(path, body), do: with({:ok, _} <- HTTP.having(HTTP.post(path, body), "catalog_index"), do: :ok)
end
