"""Adapters that run the agents of other frameworks as workflows: `pydantic_ai` and `openai`."""
