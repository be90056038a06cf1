defmodule SpexService.Manager.Lease do
  @moduledoc false
  # Elects the node that handles the timeouts of a specification. The memo keeps its cursor for the next node.
  alias SpexService.Config
  alias SpexService.Manager.{Memo, Silence}

  # In intervals. The holder stops an interval before another node may begin.
  @lasts 4

  defstruct [:spec, :memo, :until, :cursor, silence: %{}, outage?: false]

  @type t :: %__MODULE__{}

  @spec held?(t()) :: boolean()
  def held?(lease), do: lease.until != nil and System.monotonic_time(:millisecond) < lease.until

  @doc """
  Renews the lease, or takes it if it is free. After an outage, the lease counts only from the second renewal on.
  Until then, the queued steps of the nodes arrive, and withdraw the timeouts that the outage has caused.
  """
  @spec renew(t()) :: t()
  def renew(lease) do
    case Memo.read("timeouts", lease.spec) do
      {:ok, memo} ->
        renewed = claim(lease, memo)
        if lease.outage?, do: %{renewed | until: nil, outage?: false}, else: renewed

      {:error, _} ->
        %{lease | silence: %{}, until: nil, outage?: true}
    end
  end

  @spec release(t()) :: term()
  def release(lease), do: lease.memo && Memo.unlock(lease.memo, %{"cursor" => lease.cursor})

  @spec claim(t(), Memo.t()) :: t()
  defp claim(lease, memo) do
    silence = Silence.observe(lease.silence, %{holder: memo.revision})
    without = %__MODULE__{spec: lease.spec, silence: silence}

    cond do
      lease.memo && Memo.own?(memo) -> write(lease, memo)
      Memo.locked?(memo) and not Silence.lasts?(silence, :holder, @lasts) -> without
      true -> write(%{without | cursor: memo.content["cursor"]}, memo)
    end
  end

  @spec write(t(), Memo.t()) :: t()
  defp write(lease, memo) do
    until = System.monotonic_time(:millisecond) + (@lasts - 1) * Config.get().interval

    case Memo.lock(memo, %{"cursor" => lease.cursor}) do
      {:ok, memo} -> %{lease | memo: memo, until: until}
      {:error, _} -> lease
    end
  end
end
