from django.contrib.auth.models import User
from holdfast_mq import Holdfast

queue = Holdfast().queue("SHOP")


@queue.task("welcome")
def welcome(user_id: int) -> str:
    return f"Welcome, {User.objects.get(id=user_id).username}"


@queue.task("count")
async def count() -> int:
    return await User.objects.acount()
