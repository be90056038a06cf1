defmodule SpexService.Data do
  @moduledoc false
  # Writes the data of a step as rules read it.
  require Logger
  alias SpexService.Queue.Tally
  alias SpexService.Terms

  @max_fields 16
  @max_bytes 1024
  # Says that any absent field may have been left out. The rules that read such a field stay unchecked.
  @dropped {"__dropped__", "*"}

  @type texts :: %{String.t() => String.t()}

  @spec texts!(SpexService.data()) :: texts()
  def texts!(data) do
    unless (is_map(data) and not is_struct(data)) or Keyword.keyword?(data),
      do: raise(ArgumentError, ":data must be a map, such as %{amount: 100}, and #{inspect(data)} is none")

    fields = for {name, value} <- data, value != nil, into: %{}, do: {name!(name), text!(value, name)}
    if fits?(fields), do: fields, else: smallest(fields)
  end

  # The cluster would refuse the whole step, and the next one could then look forbidden.
  @spec smallest(texts()) :: texts()
  defp smallest(fields) do
    kept =
      for {name, text} <- Enum.sort_by(fields, &bytes/1), reduce: Map.new([@dropped]) do
        kept -> if fits?(Map.put_new(kept, name, text)), do: Map.put_new(kept, name, text), else: kept
      end

    if Tally.log?(:data_logged) do
      names = inspect(Map.keys(fields) -- Map.keys(kept))
      Logger.error("Spex: left #{names} out of a step's data: keep to #{@max_fields} fields and #{@max_bytes} bytes")
    end

    kept
  end

  @spec fits?(texts()) :: boolean()
  defp fits?(fields), do: map_size(fields) <= @max_fields and Enum.sum(Enum.map(fields, &bytes/1)) <= @max_bytes

  @spec bytes({String.t(), String.t()}) :: non_neg_integer()
  defp bytes({name, text}), do: byte_size(name) + byte_size(text)

  @spec name!(term()) :: String.t()
  defp name!(name) do
    text = if is_atom(name), do: Atom.to_string(name), else: name
    if Terms.name?(text), do: text, else: raise(ArgumentError, "#{inspect(name)} cannot name a field: give an atom")
  end

  @spec text!(term(), term()) :: String.t()
  defp text!(value, _name) when is_number(value) or is_atom(value), do: to_string(value)
  defp text!(%DateTime{} = time, _name), do: DateTime.to_iso8601(time)
  defp text!(%Date{} = date, _name), do: Date.to_iso8601(date)
  defp text!(%NaiveDateTime{} = time, name), do: refuse!(time, name, "give it a zone with DateTime.from_naive!/2")

  # The package does not depend on the library Decimal.
  defp text!(%{__struct__: Decimal, sign: sign, coef: coef, exp: exp} = number, name) do
    if is_integer(coef) and abs(exp) <= @max_bytes,
      do: if(sign < 0, do: "-", else: "") <> digits(Integer.to_string(coef), exp),
      else: refuse!(number, name, "give a finite number with fewer digits")
  end

  defp text!(value, name) do
    if is_binary(value) and String.valid?(value),
      do: value,
      else: refuse!(value, name, "give a number, a Decimal, a text in UTF-8, a boolean, an atom or a DateTime")
  end

  @spec digits(String.t(), integer()) :: String.t()
  defp digits(coefficient, exponent) when exponent >= 0, do: coefficient <> String.duplicate("0", exponent)

  defp digits(coefficient, exponent) do
    {whole, fraction} = String.split_at(String.pad_leading(coefficient, 1 - exponent, "0"), exponent)
    whole <> "." <> fraction
  end

  @spec refuse!(term(), term(), String.t()) :: no_return()
  defp refuse!(value, name, hint),
    do: raise(ArgumentError, "the field #{inspect(name)} of :data cannot be #{inspect(value)}: #{hint}")
end
