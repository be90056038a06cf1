defmodule SpexService.Terms do
  @moduledoc """
  Converts between the terms of an application and the text of the service.

  Text is for people and for searches, and different terms may have the same. So one key of an instance's metadata keeps its
  specification, identifier and metadata exactly.
  """
  alias SpexService.Atoms

  @key "__elixir__"
  @max_searchable_keys 63
  @max_searchable_bytes 2048

  @doc "How a term is written in the service."
  @spec text(term()) :: String.t()
  def text(term) when is_atom(term) or is_number(term), do: text(to_string(term))

  def text(term) do
    if name?(term), do: term, else: inspect(term, limit: :infinity, printable_limit: :infinity)
  end

  @doc false
  @spec name?(term()) :: boolean()
  def name?(other) when not is_binary(other), do: false
  def name?(text), do: String.valid?(text) and text not in ["", ".", ".."] and not (text =~ ~r/\p{Cc}/u)

  @doc "The text of a state or an action. Only an atom would come back as it was given."
  @spec name!(atom()) :: String.t()
  # The service reads an empty name as "work it out", and would accept a step that the library rejects.
  def name!(empty) when empty in [nil, :""],
    do: raise(ArgumentError, "#{inspect(empty)} cannot name a state or an action")

  def name!(atom) when is_atom(atom), do: to_string(atom)
  def name!(other), do: raise(ArgumentError, "states and actions are atoms, and #{inspect(other)} is none")

  @doc "The atom for a name. The name stays text once stored data has made too many atoms."
  @spec atom(String.t()) :: atom() | String.t()
  def atom(""), do: nil
  def atom("__initialisation__"), do: :__initialisation__
  def atom("__internal__"), do: :__internal__
  def atom(text), do: Atoms.from_text(text)

  @doc "The metadata for the service."
  @spec pack(term(), term(), term()) :: %{String.t() => String.t()}
  def pack(spec, id, meta) do
    Map.put(searchable(meta), @key, Base.encode64(:erlang.term_to_binary({spec, id, meta})))
  end

  @spec searchable(term()) :: %{String.t() => String.t()}
  defp searchable(meta) when is_map(meta) and map_size(meta) <= @max_searchable_keys do
    texts = Map.new(Map.to_list(meta), fn {key, value} -> {text(key), text(value)} end)
    bytes = IO.iodata_length([Map.keys(texts), Map.values(texts)])
    if bytes <= @max_searchable_bytes, do: texts, else: %{}
  end

  defp searchable(_), do: %{}

  @doc "The arguments of `pack/3`, or `:absent` for stored data with only text, such as the instance of another program."
  @spec unpack(map()) :: {term(), term(), term()} | :absent | :unreadable
  def unpack(%{@key => packed}) do
    with {:ok, binary} <- Base.decode64(packed),
         {:ok, {_, _, _} = terms} <- Atoms.from_binary(binary) do
      terms
    else
      _ -> :unreadable
    end
  end

  def unpack(_), do: :absent
end
