defmodule SpexService.JSON do
  @moduledoc "As much JSON as `SpexService` needs, since Elixir has none before 1.18."

  @doc "Encodes text, numbers, true, false, nil, and maps and lists of them. Keys may be atoms."
  @spec encode(term()) :: iodata()
  def encode(map) when is_map(map),
    do: ["{", map |> Enum.map(fn {k, v} -> [encode(to_string(k)), ":", encode(v)] end) |> Enum.intersperse(","), "}"]

  def encode(list) when is_list(list), do: ["[", list |> Enum.map(&encode/1) |> Enum.intersperse(","), "]"]
  def encode(nil), do: "null"
  def encode(value) when is_number(value) or is_boolean(value), do: to_string(value)
  def encode(text) when is_binary(text), do: ["\"", for(<<c::utf8 <- text>>, do: escape(c)), "\""]

  @spec escape(char()) :: iodata()
  defp escape(c) when c in [?", ?\\], do: [?\\, c]
  defp escape(c) when c < 0x20, do: "\\u" <> String.pad_leading(Integer.to_string(c, 16), 4, "0")
  defp escape(c), do: <<c::utf8>>

  @doc "Decodes an answer of the service. Objects become maps with text as keys."
  @spec decode(binary()) :: term()
  def decode(text) do
    {value, rest} = value(skip(text))
    "" = skip(rest)
    value
  end

  @spec skip(binary()) :: binary()
  defp skip(<<c, rest::binary>>) when c in ~c" \t\r\n", do: skip(rest)
  defp skip(rest), do: rest

  @spec value(binary()) :: {term(), binary()}
  defp value("{" <> rest), do: members(skip(rest), %{})
  defp value("[" <> rest), do: elements(skip(rest), [])
  defp value("\"" <> rest), do: text(rest, [])
  defp value("true" <> rest), do: {true, rest}
  defp value("false" <> rest), do: {false, rest}
  defp value("null" <> rest), do: {nil, rest}

  defp value(number) do
    case Integer.parse(number) do
      {_, <<c, _::binary>>} when c in ~c".eE" -> Float.parse(number)
      {_, _} = whole -> whole
    end
  end

  @spec members(binary(), map()) :: {map(), binary()}
  defp members("}" <> rest, map), do: {map, rest}

  defp members("\"" <> rest, map) do
    {key, rest} = text(rest, [])
    ":" <> rest = skip(rest)
    {value, rest} = value(skip(rest))
    next(skip(rest), "}", Map.put(map, key, value), &members/2)
  end

  @spec elements(binary(), list()) :: {list(), binary()}
  defp elements("]" <> rest, list), do: {Enum.reverse(list), rest}

  defp elements(rest, list) do
    {value, rest} = value(rest)
    next(skip(rest), "]", [value | list], &elements/2)
  end

  # After a value comes a comma and another one, or the end.
  @spec next(binary(), binary(), map() | list(), function()) :: {map() | list(), binary()}
  defp next("," <> rest, _, all, more), do: more.(skip(rest), all)
  defp next(<<c::binary-1, _::binary>> = rest, c, all, more), do: more.(rest, all)

  @spec text(binary(), list()) :: {String.t(), binary()}
  defp text("\"" <> rest, done), do: {done |> Enum.reverse() |> IO.iodata_to_binary(), rest}

  # A character beyond U+FFFF is escaped as two halves.
  defp text(<<"\\u", high::binary-4, "\\u", low::binary-4, rest::binary>>, done)
       when binary_part(high, 0, 2) in ~w(d8 d9 da db D8 D9 DA DB),
       do: text(rest, [:unicode.characters_to_binary(Base.decode16!(high <> low, case: :mixed), :utf16) | done])

  defp text(<<"\\u", hex::binary-4, rest::binary>>, done), do: text(rest, [<<String.to_integer(hex, 16)::utf8>> | done])

  for {letter, char} <- [{?n, ?\n}, {?t, ?\t}, {?r, ?\r}, {?b, ?\b}, {?f, ?\f}, {?", ?"}, {?\\, ?\\}, {?/, ?/}] do
    defp text(<<?\\, unquote(letter), rest::binary>>, done), do: text(rest, [unquote(char) | done])
  end

  defp text(<<c, _::binary>> = bytes, done) when c not in [?", ?\\] do
    {plain, rest} = :erlang.split_binary(bytes, plain_bytes(bytes, 0))
    text(rest, [plain | done])
  end

  @spec plain_bytes(binary(), non_neg_integer()) :: non_neg_integer()
  defp plain_bytes(<<c, rest::binary>>, count) when c not in [?", ?\\], do: plain_bytes(rest, count + 1)
  defp plain_bytes(_rest, count), do: count
end
