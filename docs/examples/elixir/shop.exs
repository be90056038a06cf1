# An application that used the Elixir library Spex, and reports to a Spex service:
#
#     spex dev                                                            # in another terminal
#     spex spec apply docs/examples/order.yaml
#     elixir docs/examples/elixir/shop.exs checkout pay ship deliver
#     elixir docs/examples/elixir/shop.exs checkout ship                  # nobody has paid
#
# Another service than the one on this machine is named by SPEX_URL.
Code.require_file("load.exs", __DIR__)

defmodule Shop do
  def begin(order), do: Spex.init_instance(:order, order, %{customer: "ann"})
  def checkout(order), do: Spex.transition(order, :checkout, :pending)
  def cancel(order), do: Spex.transition(order, :cancel, :cancelled)
  def pay(order), do: Spex.transition(order, :pay, :paid)
  def refund(order), do: Spex.transition(order, :refund, :refunded)
  def ship(order), do: Spex.transition(order, :ship, :shipped)
  def return(order), do: Spex.transition(order, :return, :refunded)
  def deliver(order), do: Spex.transition(order, :deliver, :delivered)
end

url = System.get_env("SPEX_URL", "http://127.0.0.1:7380")
{:ok, _} = Supervisor.start_link([{SpexService, url: url}], strategy: :one_for_one)

order = {:order, System.os_time()}

for action <- ["begin" | System.argv()] do
  case apply(Shop, String.to_existing_atom(action), [order]) do
    :ok -> IO.puts("#{action}: ok")
    {:error, %{reason: :unavailable} = error} -> raise(error)
    {:error, error} -> IO.puts("#{action}: #{error.reason}: #{error.message}")
  end
end
