"""An Inspect evaluation whose mock model runs one command. It is right for three samples of four."""

from inspect_ai import Task, task
from inspect_ai.dataset import Sample
from inspect_ai.model import ChatMessage, ModelOutput, ModelUsage, get_model
from inspect_ai.scorer import Score, Scorer, Target, accuracy, scorer
from inspect_ai.solver import TaskState, generate, use_tools
from inspect_ai.tool import bash
from inspect_ai.util import sandbox


def reply(messages: list[ChatMessage], *_: object) -> ModelOutput:
    if messages[-1].role == "tool":
        output = ModelOutput.from_content("mockllm", "done")
    else:
        output = ModelOutput.for_tool_call("mockllm", "bash", {"command": "echo $(($(cat /task/number) * $(cat factor))) >product"})
    output.usage = ModelUsage(input_tokens=1, output_tokens=1, total_tokens=2)  # counting would download a tokenizer
    return output


@scorer(metrics=[accuracy()])
def product_file() -> Scorer:
    async def score(state: TaskState, target: Target) -> Score:
        return Score(value=int((await sandbox().read_file("/task/product")).strip() == target.text))

    return score


@task
def product(provider: str = "e2b") -> Task:
    cases = {"1": "7", "2": "14", "6": "42", "3": "20"}
    return Task(
        dataset=[Sample("Write number times factor to product.", target=target, files={"/task/number": number}) for number, target in cases.items()],
        solver=[use_tools(bash(timeout=60)), generate()],
        scorer=product_file(),
        sandbox=(provider, "Dockerfile"),
        model=get_model("mockllm/model", custom_outputs=reply),
    )
