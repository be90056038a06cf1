defmodule SpexService.Models do
  @moduledoc false
  # Reads the models for the application.
  alias SpexService.{Results, Structs}
  alias SpexService.Manager.Specifications
  alias SpexService.Queue.Lanes
  alias SpexService.Transport.HTTP

  @spec all() :: HTTP.result([struct()])
  def all, do: each(fn name -> with {:ok, model} <- HTTP.get([:models, name]), do: {:ok, Structs.model(model)} end)

  @spec export() :: HTTP.result([{String.t(), String.t()}])
  def export,
    do: each(fn name -> with {:ok, file} <- HTTP.get_text([:models, name]), do: {:ok, {name <> ".spex", file}} end)

  @spec each((String.t() -> HTTP.result(term()))) :: HTTP.result(list())
  defp each(read) do
    with :ok <- Lanes.flush(),
         {:ok, names} <- Lanes.call("", &names/0) do
      Results.collect(names, fn name -> Lanes.call("", fn -> read.(name) end) end)
    end
  end

  @spec names() :: HTTP.result([String.t()])
  defp names do
    with :ok <- Specifications.ready(),
         {:ok, %{"models" => models}} <- HTTP.having(HTTP.get([:models]), "models") do
      names = for model <- models, model["mode"] != "MODEL_MODE_ABSENT", uniq: true, do: model["spec"]
      {:ok, Enum.filter(names, &Specifications.own?/1)}
    end
  end
end
