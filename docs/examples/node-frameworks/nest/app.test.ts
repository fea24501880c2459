import { Holdfast } from "@holdfast-mq/client";
import { TestClient } from "@holdfast-mq/client/testing";
import { Test } from "@nestjs/testing";
import { AppModule, Mailer, UsersController } from "./app";

test("signing up sends an email", async () => {
  const app = await Test.createTestingModule({ imports: [AppModule] }).compile();
  const jobs = new TestClient(app.get(Holdfast));
  const send = jest.spyOn(app.get(Mailer), "send");
  await app.init();
  await app.get(UsersController).signUp("ada");
  await jobs.drain();
  expect(send).toHaveBeenCalledWith("ada");
  await app.close();
});
