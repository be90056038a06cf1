defmodule SpexService.Atoms do
  @moduledoc false
  # Stored data may name atoms that this release lacks. Atoms are never freed, and a full table ends the virtual
  # machine. So stored data gets a twentieth of the table.

  @share 20
  # The tags with which an atom begins in the external term format.
  @atom_tags [100, 115, 118, 119]
  @compressed 80

  @doc "Sets up the budget, which outlasts restarts of the client."
  @spec start() :: :ok
  def start, do: :persistent_term.put(__MODULE__, :persistent_term.get(__MODULE__, :atomics.new(1, [])))

  @doc "The atom with a name, or the name if the budget is spent."
  @spec from_text(String.t()) :: atom() | String.t()
  def from_text(text) do
    String.to_existing_atom(text)
  rescue
    _ in [ArgumentError, SystemLimitError] ->
      if length(String.codepoints(text)) <= 255 and spend(1), do: String.to_atom(text), else: text
  end

  @doc "Decodes the result of `:erlang.term_to_binary/1`."
  @spec from_binary(binary()) :: {:ok, term()} | :error
  def from_binary(<<_version, @compressed, _::binary>>), do: :error

  def from_binary(binary) do
    with :error <- decode(binary, [:safe]) do
      at_most = Enum.count(:binary.bin_to_list(binary), &(&1 in @atom_tags))
      if spend(at_most), do: decode(binary, []), else: :error
    end
  end

  @spec decode(binary(), [:safe]) :: {:ok, term()} | :error
  defp decode(binary, opts) do
    {:ok, :erlang.binary_to_term(binary, opts)}
  rescue
    ArgumentError -> :error
  end

  @spec spend(non_neg_integer()) :: boolean()
  defp spend(count) do
    spent = :persistent_term.get(__MODULE__, nil)
    spent != nil and :atomics.add_get(spent, 1, count) <= div(:erlang.system_info(:atom_limit), @share)
  end
end
