"""The whole agent of each framework, in memory. testenv/clients runs it with a server, and kills real processes."""

import asyncio

import pytest
from agent_harness import Harness
from mock_model import RETRY_AFTER, MockModel
from support_desk import DESKS, OUTCOME, SCRIPTS, TEXT, Event, add_faults, approves, repeated_calls, tool_calls


@pytest.mark.parametrize("kills", [False, True], ids=["calm", "killed"])
@pytest.mark.parametrize("framework", DESKS)
def test_an_agent_repeats_no_saved_call_and_sends_the_same_requests(
    h: Harness, mock: MockModel, framework: str, kills: bool
) -> None:
    plain_events: list[Event] = []
    mock.scripts = SCRIPTS
    assert asyncio.run(DESKS[framework](mock.url, plain_events.append).plainly()) == OUTCOME
    plain_requests = mock.distinct_requests()
    mock.requests.clear()
    add_faults(mock)
    h.kills = kills

    assert h.run(DESKS[framework](mock.url, h.events.append).durably, approves) == OUTCOME

    assert mock.distinct_requests() == plain_requests
    assert tool_calls(h.events) == tool_calls(plain_events)
    assert repeated_calls(h.events) == []
    assert h.text() == TEXT
    assert [ask.question for ask in h.asks] == [{"tool": "refund", "args": {"amount": amount}} for amount in (5, 99, 12)]
    assert next(entry["ms"] for entry in h.entries if entry.get("state") == "retrying") == 1000 * RETRY_AFTER
    if kills:
        assert h.killed >= 18
    else:
        assert sum(kind == "call" for kind, _, _ in h.events) == len(plain_events) + 2
