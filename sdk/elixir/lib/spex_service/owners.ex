defmodule SpexService.Owners do
  @moduledoc false
  # With `identifiers: :text`, 17 and "17" have the same text. The worker of a lane remembers in its process dictionary
  # which identifier has a text, so that a step need not read its instance.
  alias SpexService.{Config, Error, Instances}

  @capacity 2_000

  @doc "Returns `:other` if the text belongs to the instance of another identifier."
  @spec check(String.t(), term()) :: :ok | :other | {:error, Error.t()}
  def check(key, id) do
    case known?(key, id) || Instances.find(key, id) do
      {:ok, _stored} -> remember(key, id)
      fine when fine in [true, :absent] -> :ok
      other_or_error -> other_or_error
    end
  end

  @spec check!(String.t(), term()) :: :ok | {:error, Error.t()}
  def check!(key, id) do
    with :other <- check(key, id) do
      raise ArgumentError, "another identifier has the same text as #{inspect(id)}: put one of them into a tuple"
    end
  end

  @spec remember(String.t(), term()) :: :ok
  def remember(key, id) do
    kept = if map_size(owners()) < @capacity, do: owners(), else: %{}
    unless known?(key, id), do: Process.put(__MODULE__, Map.put(kept, key, id))
    :ok
  end

  @spec known?(String.t(), term()) :: boolean()
  defp known?(key, id), do: Config.get().identifiers == :distinct or match?(%{^key => ^id}, owners())

  @spec owners() :: %{String.t() => term()}
  defp owners, do: Process.get(__MODULE__, %{})
end
