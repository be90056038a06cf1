defmodule SpexService.Verdict do
  @moduledoc false
  # Reads the response to a step.
  alias SpexService.{Config, Error, Instances, Structs, Terms}
  alias SpexService.Manager.Alarms
  alias SpexService.Transport.HTTP

  # The cluster waits two seconds for a verdict in each request.
  @requests 5

  @type t :: :ok | {:unchecked, String.t()} | {:deviation, SpexService.spec(), Exception.t()} | {:error, Error.t()}

  @doc "Posts a step. The manager posts it again while it is not judged, since `:ok` would say that it is fine."
  @spec await(term(), String.t(), function(), non_neg_integer()) :: t()
  def await(id, time, post, requests \\ @requests)

  def await(id, _time, _post, 0),
    do: Error.failure(:pending, "the step of #{inspect(id)} is stored, but not judged yet: see `spex deviations` later")

  def await(id, time, post, requests) do
    with {:ok, step} <- HTTP.having(post.(), "rejected") do
      cond do
        not Config.get().manager? ->
          verdict(reason(step), step, id)

        step["conformance"] == "pending" ->
          await(id, time, post, requests - 1)

        true ->
          Alarms.set(step, time)
          verdict(reason_in_library(step), step, id)
      end
    end
  end

  # A handler knows only the library's reasons, and also hears of a harmless deviation.
  @spec reason_in_library(map()) :: atom()
  defp reason_in_library(%{"conformance" => "forbidden", "rejected" => true}), do: :deviation_not_equivalent
  defp reason_in_library(%{"conformance" => other}) when other in ["new", "unclear"], do: :deviation_still_equivalent
  defp reason_in_library(_step), do: nil

  @spec reason(map()) :: atom()
  defp reason(%{"rejected" => false}), do: nil
  defp reason(%{"conformance" => "forbidden", "broken_rules" => [_ | _]}), do: :rule_broken
  defp reason(%{"conformance" => "forbidden", "judgement" => %{"reason" => "RUN_VIOLATION"}}), do: :run_violation
  defp reason(%{"conformance" => "forbidden"}), do: :deviation_not_equivalent
  defp reason(_new_or_unclear), do: :deviation_still_equivalent

  @spec verdict(atom(), map(), term()) :: t()
  defp verdict(nil, %{"conformance" => open} = step, _id) when open in ["unchecked", "pending", ""],
    do: {:unchecked, step["explanation"]}

  defp verdict(nil, _step, _id), do: :ok

  defp verdict(reason, step, id),
    do: {:deviation, Terms.atom(step["spec"]), Structs.deviation(reason, step, instance_after(step, id))}

  # The response has only the last steps. They must do if the history cannot be read.
  @spec instance_after(map(), term()) :: struct()
  defp instance_after(%{"last_steps" => last, "incarnation" => incarnation} = step, id) do
    whole? = match?([%{"seq" => "1"} | _], last)

    case whole? || Instances.history(step["id"]) do
      {:ok, {%{"incarnation" => ^incarnation, "meta" => meta}, steps}} ->
        Structs.instance(%{step | "meta" => meta}, Instances.until(steps, step["seq"]), id)

      _ ->
        Structs.instance(step, Enum.reverse(last), id)
    end
  end
end
