defmodule SpexService.Identifier do
  @moduledoc """
  How the identifier of an instance is written in the cluster, by the option `:identifiers`.

  | identifier | `:distinct`, the manager's default | `:text`, the default of `SpexService` |
  |---|---|---|
  | `17` | `17` | `17` |
  | `{:order, 17}` | `{:order, 17}` | `{:order, 17}` |
  | `"o-17"` | `o-17` | `o-17` |
  | `"17"` | `"17"` | `17` |
  | `:main` | `:main` | `main` |

  With `:text`, two identifiers may have the same text, and beginning the second raises an error. To tell them apart,
  a node reads an instance before a step, unless the node has recently reported a step of that instance.
  """
  alias SpexService.{Config, Terms}

  @max_bytes 512

  @doc "The text of an identifier."
  @spec text(term(), :distinct | :text) :: String.t()
  def text(id, form \\ Config.get().identifiers)
  def text(id, :text), do: Terms.text(id)
  def text(id, :distinct), do: shorten(if plain?(id), do: id, else: write(id))

  # Whether a string looks like no other term.
  @spec plain?(term()) :: boolean()
  defp plain?(id), do: Terms.name?(id) and not (id =~ ~r/^([:"{\[%<#]|-?\d+(\.\d+(e-?\d+)?)?$)/)

  # All nodes must write the same, whereas `inspect` depends on the node, its version of Elixir, and protocols.
  @spec write(term()) :: String.t()
  defp write(id) when is_number(id), do: to_string(id)
  defp write(id) when is_tuple(id), do: "{" <> elements(Tuple.to_list(id)) <> "}"
  defp write(id) when is_list(id), do: "[" <> elements(id) <> "]"

  defp write(id) when is_atom(id) do
    name = Atom.to_string(id)
    if name =~ ~r/\A[A-Za-z0-9_.?!]+\z/, do: ":" <> name, else: ":" <> write(name)
  end

  defp write(id) when is_binary(id) do
    if Terms.name?(id),
      do: ~s(") <> String.replace(id, [~s("), "\\"], &("\\" <> &1)) <> ~s("),
      else: "<<" <> Base.encode16(id) <> ">>"
  end

  defp write(id) when is_map(id) do
    pairs = for {key, value} <- Map.to_list(id), do: write(key) <> " => " <> write(value)
    "%{" <> Enum.join(Enum.sort(pairs), ", ") <> "}"
  end

  defp write(id), do: "#" <> Base.url_encode64(:erlang.term_to_binary(id, minor_version: 2))

  @spec elements(maybe_improper_list()) :: String.t()
  defp elements([]), do: ""
  defp elements([last]), do: write(last)
  defp elements([first | rest]) when is_list(rest), do: write(first) <> ", " <> elements(rest)
  defp elements([first | tail]), do: write(first) <> " | " <> write(tail)

  @spec shorten(String.t()) :: String.t()
  defp shorten(text) when byte_size(text) <= @max_bytes, do: text
  defp shorten(text), do: "#sha256:" <> Base.encode16(:crypto.hash(:sha256, text), case: :lower)
end
