defmodule SpexService.Instances do
  @moduledoc false
  # Reads and deletes instances.
  alias SpexService.{Error, Identifier, Results, Structs, Terms}
  alias SpexService.Manager.Specifications
  alias SpexService.Queue.{Job, Lanes}
  alias SpexService.Transport.HTTP

  @spec get(term()) :: {:ok, struct()} | {:error, Exception.t()}
  def get(id) do
    case read(Identifier.text(id), id) do
      {:ok, {%{identifier: ^id} = instance, _}} -> {:ok, instance}
      {:ok, _of_another_identifier} -> {:error, Structs.error(not_found(id), id)}
      {:error, error} -> {:error, Structs.error(error, id)}
    end
  end

  @spec all(SpexService.spec() | nil) :: HTTP.result([struct()])
  def all(spec), do: with({:ok, all} <- read_all(spec), do: {:ok, Enum.map(all, &elem(&1, 0))})

  @spec delete(term()) :: :ok | {:error, Error.t()}
  def delete(id) do
    key = Identifier.text(id)

    case Lanes.call(key, fn -> find(key, id) end) do
      {:ok, stored} -> delete_stored(stored)
      {:error, _} = error -> error
      _other_or_absent -> :ok
    end
  end

  @spec delete_matching((struct() -> as_boolean(term()))) :: :ok | {:error, Error.t()}
  def delete_matching(filter) when is_function(filter, 1) do
    with {:ok, all} <- read_all(nil) do
      Enum.each(all, fn {_, stored} -> require_terms!(stored) end)
      selected = for {instance, stored} <- all, filter.(instance), do: stored
      with {:ok, []} <- Results.collect(selected, &delete_stored/1), do: :ok
    end
  end

  @doc "Makes one attempt. Returns `:other` if the instance belongs to another identifier with the same text."
  @spec find(String.t(), term()) :: HTTP.result(map()) | :absent | :other
  def find(key, id) do
    case HTTP.having(HTTP.get([:instances, key]), "instance") do
      {:ok, %{"instance" => stored}} -> if other?(stored, id), do: :other, else: {:ok, stored}
      {:error, %{reason: :instance_identifier_not_found}} -> :absent
      error -> error
    end
  end

  @doc "Makes one attempt. Returns an instance as the cluster has it, and its steps with the newest first."
  @spec history(String.t()) :: HTTP.result({map(), [map()]})
  def history(key) do
    with {:ok, [first | _] = pages} <- HTTP.pages([:instances, key, :history], newest_first: true),
         do: {:ok, {first["instance"], Enum.flat_map(pages, & &1["steps"])}}
  end

  @doc "Leaves out the steps that came after the one with a number."
  @spec until([map()], String.t()) :: [map()]
  def until(steps, seq), do: Enum.drop_while(steps, &(&1["seq"] != seq))

  @spec not_found(term()) :: Error.t()
  def not_found(id), do: %Error{reason: :instance_identifier_not_found, message: "there is no instance #{inspect(id)}"}

  @spec other?(map(), term()) :: boolean()
  defp other?(stored, id), do: match?({_, owner, _} when owner !== id, Terms.unpack(stored["meta"]))

  @spec read(String.t(), term()) :: HTTP.result({struct(), map()})
  defp read(key, id) do
    with {:ok, {stored, steps}} <- Lanes.call(key, fn -> history(key) end),
         do: {:ok, {Structs.instance(stored, steps, id), stored}}
  end

  # Without a specification, the manager leaves out the instances of other programs.
  @spec read_all(SpexService.spec() | nil) :: HTTP.result([{struct(), map()}])
  defp read_all(spec) do
    query = [spec: if(spec, do: Terms.text(spec), else: ""), page_size: 1000]

    with :ok <- Lanes.flush(),
         {:ok, pages} <- Lanes.call("", fn -> HTTP.pages([:instances], query) end) do
      listed = Enum.flat_map(pages, & &1["instances"])
      keys = for stored <- listed, spec != nil or Specifications.own?(stored["spec"]), do: stored["id"]
      Results.collect(keys, &read_unless_gone/1)
    end
  end

  @spec read_unless_gone(String.t()) :: HTTP.result({struct(), map()}) | :ok
  defp read_unless_gone(key), do: with({:error, %{reason: :instance_identifier_not_found}} <- read(key, key), do: :ok)

  @spec delete_stored(map()) :: :ok | {:error, Error.t()}
  defp delete_stored(%{"id" => key, "incarnation" => incarnation}) do
    query = [request_id: Job.request_id(), incarnation: incarnation]
    with {:ok, _} <- Lanes.call(key, fn -> HTTP.delete([:instances, key], query) end), do: :ok
  end

  @spec require_terms!(map()) :: nil
  defp require_terms!(stored) do
    unless is_tuple(Terms.unpack(stored["meta"])) do
      message =
        "the identifier and metadata of #{stored["id"]} can be read only as text, which a filter could misjudge. " <>
          "Select from all_instances/0 yourself, and call delete_instance/1"

      raise %Error{reason: :unknown_terms, message: message}
    end
  end
end
