defmodule Parcel do
  @moduledoc "A specification with the functions that the library generates. `start_link/1` sets what they return."
  use Agent

  @plain [{:new, :pay, :paid}, {:paid, :ship, :sent}]

  @doc "Takes `:transitions`, `:transition_timeout`, `:handler`, `:model` and `:mode` (:sealed, :learning, :no_file)."
  @spec start_link(keyword()) :: Agent.on_start()
  def start_link(release), do: Agent.start_link(fn -> Map.new([errors: []] ++ release) end, name: __MODULE__)

  @spec transitions() :: [tuple()]
  def transitions, do: get(:transitions, @plain)

  @spec initial_state() :: atom()
  def initial_state, do: elem(hd(transitions()), 0)

  @spec transition_timeout() :: timeout()
  def transition_timeout, do: get(:transition_timeout, :infinity)

  @spec prune_timeout() :: timeout()
  def prune_timeout, do: :infinity

  @spec prunable_states() :: [atom()]
  def prunable_states, do: []

  @spec error_handler(Exception.t(), pid()) :: term()
  def error_handler(error, caller) do
    Agent.update(__MODULE__, &%{&1 | errors: &1.errors ++ [error]})
    get(:handler, &handle/2).(error, caller)
  end

  @doc "What the handler has seen."
  @spec errors() :: [Exception.t()]
  def errors, do: get(:errors, [])

  @spec models() :: [struct()]
  def models do
    [{initial, _, _} | _] = model = get(:model, transitions())
    all = MapSet.new([{nil, :__initialisation__, initial} | model])

    case get(:mode, :sealed) do
      :no_file -> []
      mode -> [struct(Spex.ImplModel, specification: __MODULE__, transitions: all, learning_mode?: mode == :learning)]
    end
  end

  @spec handle(Exception.t(), pid()) :: term()
  defp handle(%{reason: :impl_model_not_found}, _caller), do: :ok
  defp handle(error, _caller), do: {:error, error.reason}

  @spec get(atom(), term()) :: term()
  defp get(key, default), do: Agent.get(__MODULE__, &Map.get(&1, key, default))
end

defmodule Spex.ImplModelStore do
  @moduledoc "Takes the place of the library's reader of model files."

  @spec load(Path.t()) :: {:ok, [struct()]}
  def load(_dir), do: {:ok, Parcel.models()}
end
